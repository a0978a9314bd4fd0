//! The aggregate functions. Their states are kept in changelogs, so the layout of a state must not
//! change.

mod by_offset;
mod collections;
mod distinct;
mod moments;
mod ranks;
mod sums;

use std::cmp::Ordering;

use crate::function::{Function, functions};

pub(crate) const FUNCTIONS: &[Function] = functions! { "AGGREGATE":
    "ATTR" ["T val -> T"] "Returns the value that all rows of the group share, or NULL if they \
                           differ."
        Aggregate(collections::attribute).in_upper_case();
    "AVG" ["INT|BIGINT|DOUBLE: # val -> DOUBLE"] "Returns the mean of the values that are not NULL, and 0 if there are none."
        Aggregate(moments::average);
    "COLLECT_LIST" ["T val -> ARRAY<T>"] "Collects all values in the order of their arrival, up to \
                                          ksql.functions.collect_list.limit."
        Aggregate(collections::collect_list);
    "COLLECT_SET" ["T val -> ARRAY<T>"] "Collects the distinct values, up to \
                                         ksql.functions.collect_set.limit." Aggregate(collections::collect_set);
    "CORRELATION" ["INT|BIGINT|DOUBLE: # val1, # val2 -> DOUBLE"] "Returns Pearson's correlation of the pairs in which neither is NULL."
        Aggregate(moments::correlation);
    "COUNT" ["T val -> BIGINT"] "Counts the values that are not NULL. COUNT(*) counts the rows." Aggregate(sums::count).in_upper_case();
    "COUNT_DISTINCT" ["T val -> BIGINT"]
        "Counts the distinct values by their hashes. From 2,731 on it estimates, with a standard \
         error of 0.8 %."
        Aggregate(distinct::count).in_upper_case();
    "EARLIEST_BY_OFFSET" ["T val -> T", "T val, BOOLEAN= ignoreNulls -> T", "T val, INT= earliestN -> ARRAY<T>", "T val, INT= earliestN, BOOLEAN= ignoreNulls -> ARRAY<T>"]
        "Returns the first value that arrived, or the first n. It skips NULLs unless ignoreNulls \
         is false."
        Aggregate(|setup| by_offset::build_by_offset(setup, false)).in_upper_case();
    "HISTOGRAM" ["VARCHAR val -> MAP<VARCHAR, BIGINT>"] "Counts how often each of the first 1,000 distinct strings occurs."
        Aggregate(collections::histogram);
    "LATEST_BY_OFFSET" ["T val -> T", "T val, BOOLEAN= ignoreNulls -> T", "T val, INT= latestN -> ARRAY<T>", "T val, INT= latestN, BOOLEAN= ignoreNulls -> ARRAY<T>"]
        "Returns the last value that arrived, or the last n. It skips NULLs unless ignoreNulls is \
         false."
        Aggregate(|setup| by_offset::build_by_offset(setup, true)).in_upper_case();
    "MAX" ["INT|BIGINT|DOUBLE|DECIMAL|VARCHAR|BYTES|DATE|TIME|TIMESTAMP: # val -> #"] "Returns the largest value."
        Aggregate(|setup| ranks::min_or_max(setup, Ordering::Greater)).in_upper_case();
    "MIN" ["INT|BIGINT|DOUBLE|DECIMAL|VARCHAR|BYTES|DATE|TIME|TIMESTAMP: # val -> #"] "Returns the smallest value."
        Aggregate(|setup| ranks::min_or_max(setup, Ordering::Less)).in_upper_case();
    "STDDEV_SAMP" ["INT|BIGINT|DOUBLE: # val -> DOUBLE"] "Returns the sample variance, despite its name. STDDEV_SAMPLE returns its root."
        Aggregate(|setup| moments::build_dispersion(setup, |variance| variance)).in_upper_case();
    "STDDEV_SAMPLE" ["INT|BIGINT|DOUBLE: # val -> DOUBLE"] "Returns the sample standard deviation, and 0 for fewer than two values."
        Aggregate(|setup| moments::build_dispersion(setup, f64::sqrt)).in_upper_case();
    "SUM" ["INT|BIGINT|DOUBLE|DECIMAL: # val -> #"]
        "Adds the values in their own type: integers wrap around, and a decimal that overflows \
         stops the query."
        Aggregate(sums::sum).in_upper_case();
    "SUM_LIST" ["INT|BIGINT|DOUBLE: ARRAY<#> val -> #"] "Adds the elements of all arrays." Aggregate(sums::sum);
    "TOPK" ["INT|BIGINT|DOUBLE|VARCHAR: # val1, ANY... val2, INT= k -> ARRAY<#>"]
        "Returns the k largest values. With further columns, each is a struct of sort_col, col0, \
         col1 and so on."
        Aggregate(|setup| ranks::top_k(setup, false)).in_upper_case();
    "TOPKDISTINCT" ["INT|BIGINT|DOUBLE|DECIMAL|VARCHAR|BYTES|DATE|TIME|TIMESTAMP: # val, INT= k -> \
                     ARRAY<#>"]
        "Returns the k largest distinct values." Aggregate(|setup| ranks::top_k(setup, true)).in_upper_case();
};
