//! Tests of operators, casts, constructors and overload resolution.

use ottla_sql_language::{NoTypes, SqlType, Value, parse_expression, parse_schema, parse_type};

use super::{check, compiler, run, run_with, text};
use crate::{Compiler, Meter, Settings, resolve_constant};

#[test]
fn arithmetic_matches_java() {
    check(
        "2147483647 + 1 ==> -2147483648
        2147483647 + 2147483648 ==> 4294967295
        -2147483648 / -1 ==> -2147483648
        -7 / 2 ==> -3
        -7 % 2 ==> -1
        1 / 0 ==> null !by zero
        1e0 / 0 ==> Infinity
        1e7 * 1 ==> 1.0E7
        1.10 + 2 ==> 3.10
        1.5 * -0.25 ==> -0.375
        1.0 / 8 ==> 0.125000000000
        1.0 / 3 ==> null !Rounding necessary
        -7.5 % 2 ==> -1.5
        0.1 + 2e-1 ==> 0.30000000000000004
        I + 1 ==> null !NULL
        'a' + S ==> anull
        -'a' ==> refused: needs a number
        1 + TRUE ==> refused: Unsupported arithmetic types. INTEGER BOOLEAN
        I * NULL ==> refused: Arithmetic on types INTEGER and null",
    );
}

#[test]
fn decimals_get_the_digits_that_their_results_need() {
    let settings = Settings::default();
    for (sql, expected) in [
        ("N + N", "DECIMAL(5, 2)"),
        ("N - I", "DECIMAL(13, 2)"),
        ("N * N", "DECIMAL(9, 4)"),
        ("N / N", "DECIMAL(11, 7)"),
        ("L % N", "DECIMAL(4, 2)"),
        ("N + D", "DOUBLE"),
        ("0.005", "DECIMAL(4, 3)"),
        ("ROUND(N)", "DECIMAL(2, 0)"),
        ("GREATEST(N, 100.1)", "DECIMAL(5, 2)"),
        ("ARRAY[I, N]", "ARRAY<DECIMAL(12, 2)>"),
        (
            "TOPK(I, S, 2)",
            "ARRAY<STRUCT<`sort_col` INTEGER, `col0` STRING>>",
        ),
        ("EXPLODE(A) + COUNT(*)", "BIGINT"),
    ] {
        assert_eq!(
            compiler(&settings)
                .type_of(&parse_expression(sql).unwrap())
                .unwrap()
                .unwrap()
                .to_string(),
            expected,
            "{sql}"
        );
    }
}

#[test]
fn a_comparison_with_null_is_false() {
    check(
        "I = 1 ==> false
        I <> 1 ==> false
        NOT (I = 1) ==> true
        I IS DISTINCT FROM 1 ==> true
        I IS NOT DISTINCT FROM L ==> true
        I BETWEEN 0 AND 1 ==> false
        I IN (1, NULL) ==> false
        B OR TRUE ==> null !NULL
        TRUE OR B ==> true
        I = NULL ==> refused: Comparison with NULL not supported: INTEGER = NULL",
    );
}

#[test]
fn values_of_different_types_are_compared() {
    check(
        "9007199254740993 > 9007199254740992.5 ==> true
        1e-1 = 0.1 ==> true
        1e-1 = 0.10000000000000001 ==> false
        1.0 = 1.00 ==> true
        0e0 / 0 <> 1e0 ==> false
        '😀' < '\u{ff5e}' ==> true
        TO_BYTES('80', 'hex') < TO_BYTES('01', 'hex') ==> true
        FROM_DAYS(1) = FROM_UNIXTIME(86400000) ==> true
        '1970-01-02' BETWEEN FROM_DAYS(0) AND FROM_DAYS(1) ==> true
        ARRAY[1, 2] = ARRAY[1, 2] ==> true
        2 IN (1.5, '2') ==> true
        '7' IN (7) ==> true
        ARRAY[1] IN (ARRAY[1.0]) ==> true
        1 IN ('one') ==> refused: invalid input syntax for type INTEGER: \"one\"
        I IN (S) ==> refused: operator does not exist: INTEGER = STRING (S)
        S > 1 ==> refused: Cannot compare S (STRING) to 1 (INTEGER) with GREATER_THAN
        TRUE < FALSE ==> refused: with LESS_THAN
        'a.c' LIKE 'a_c' ==> true
        'abc' LIKE 'a.c' ==> false
        '50%' LIKE '%#%' ESCAPE '#' ==> true
        CONCAT('a', CHR(10), 'b') LIKE '%b' ==> true
        'a' LIKE 'a#' ESCAPE '#' ==> null !escape",
    );
}

#[test]
fn casts_round_truncate_or_fail() {
    check(
        "CAST(4294967297 AS INT) ==> 1
        CAST(1e30 AS INT) ==> 2147483647
        CAST(-2.9 AS BIGINT) ==> -2
        CAST(2.345 AS DECIMAL(3, 2)) ==> 2.35
        CAST(1005e-3 AS DECIMAL(3, 2)) ==> 1.00
        CAST(9.99 AS DECIMAL(2, 1)) ==> null !Numeric field overflow
        CAST(' 1e2 ' AS DECIMAL(4, 1)) ==> 100.0
        CAST('1_0' AS DECIMAL(4, 1)) ==> null !Not a decimal
        CAST('1.5' AS INT) ==> null !For input string
        CAST('NaN' AS DOUBLE) ==> null !For input string
        CAST(' Ye' AS BOOLEAN) ==> true
        CAST('on' AS BOOLEAN) ==> false
        CAST(ARRAY['1', NULL] AS ARRAY<INT>) ==> [1, null]
        CAST(STRUCT(X := 1, Y := 2) AS STRUCT<Z INT, Y DOUBLE>) ==> Struct{Y=2.0}
        MAP('b' := 1, 'a' := 2) ==> {a=2, b=1}
        CAST(TRUE AS INT) ==> refused: Cast of BOOLEAN to INTEGER is not supported",
    );
}

#[test]
fn constructors_subscripts_and_cases() {
    check(
        "ARRAY[1, 2, 3][-1] ==> 3
        ARRAY[1][0] ==> null
        A[1] ==> null
        MAP(4294967296 := 'a', 1 := 'b')[1] ==> b
        STRUCT(X := STRUCT(Y := 5))->X->Y ==> 5
        STRUCT(X := 1)->Y ==> refused: Could not find field 'Y'
        ARRAY[1, '2.5'] ==> [1.0, 2.5]
        CASE WHEN 1 > 2 THEN 'a' END ==> null
        CASE WHEN TRUE THEN 1 ELSE 1 / 0 END ==> 1
        CASE 1 + 1 WHEN 1 THEN 'one' WHEN 2 THEN TRANSFORM(ARRAY['two'], X => X)[1] END ==> two
        CASE WHEN TRUE THEN 1 ELSE 'a' END ==> refused: Type for the default clause
        CASE WHEN 1 THEN 1 END ==> refused: WHEN operand type should be boolean",
    );
}

#[test]
fn failed_subexpression_is_null_unless_disabled() {
    let sql = "ARRAY[1 / 0, 2]";
    assert_eq!(
        run_with(sql, &[], &Settings::default()),
        "[null, 2] !Error processing array item: / by zero"
    );
    let strict = Settings::from_properties([("ksql.nested.error.set.null", "false")]).unwrap();
    assert_eq!(run_with(sql, &[], &strict), "null !/ by zero");
    let printing =
        Settings::from_properties([("ksql.cast.strings.preserve.nulls", "false")]).unwrap();
    assert_eq!(run_with("LEN(CAST(I AS STRING))", &[], &printing), "4");
    assert!(Settings::from_properties([("ksql.functions.collect_set.limit", "many")]).is_err());
}

#[test]
fn an_overload_is_chosen_or_refused_with_the_alternatives() {
    check(
        "SQRT(2.25) ==> 1.5
        UNIX_DATE('1970-01-03') ==> 2
        COALESCE(NULL, I, 3) ==> 3
        POWER(I, L) ==> refused: cannot be resolved due to ambiguous method parameters (INTEGER, BIGINT)
        IFNULL(L, 0) ==> refused: Function 'IFNULL' does not accept parameters (BIGINT, INTEGER)
        LEN(1) ==> refused: len(BYTES input)
        COALESCE(NULL, NULL) ==> refused: Could not find mapping for generic type
        UCAS(S) ==> refused: Did you mean UCASE
        SUM(I) ==> refused: an aggregate function
        FILTER(A, X => X) ==> refused: Cannot infer generics
        REDUCE(A, 0, (X, Y) => 'a') ==> refused: Cannot map S to both INTEGER and STRING",
    );
}

#[test]
fn an_error_points_at_the_innermost_expression_and_columns_are_listed() {
    let settings = Settings::default();
    let error = compiler(&settings)
        .compile(&parse_expression("ABS(1) + LEN(NOPE)").unwrap(), "Select")
        .err()
        .unwrap();
    assert_eq!(
        error.place.map(|place| (place.start, place.end)),
        Some((13, 17))
    );

    let compiled = compiler(&settings)
        .compile(&parse_expression("LEN(S) + I + I").unwrap(), "Select")
        .unwrap();
    assert_eq!(compiled.columns(), [0, 3]);
    assert_eq!(
        compiled
            .evaluate(
                &[2.into(), Value::Null, Value::Null, "abc".into()],
                &mut Meter::default(),
                &mut drop
            )
            .unwrap(),
        Value::Integer(7)
    );
}

#[test]
fn insert_coercion_is_lossless() {
    let insert = |sql: &str, to: &str| {
        let to: SqlType = parse_type(to, &NoTypes).unwrap();
        let value = resolve_constant(
            &parse_expression(sql).unwrap(),
            "C",
            &to,
            "insert value",
            &Settings::default(),
            &mut Meter::default(),
        );
        value.map_or_else(|error| error.message, |value| text(&value, &to))
    };
    assert_eq!(insert("1.5", "DECIMAL(4, 2)"), "1.50");
    assert_eq!(
        insert("STRUCT(Y := ARRAY[1])", "STRUCT<X INT, Y ARRAY<DOUBLE>>"),
        "Struct{Y=[1.0]}"
    );
    assert_eq!(insert("'2026-03'", "DATE"), "2026-03-01");
    assert_eq!(insert("NULL", "BYTES"), "null");
    assert_eq!(
        insert("1.555", "DECIMAL(4, 2)"),
        "Expected type DECIMAL(4, 2) for field `C` but got DECIMAL(1.555)"
    );
    assert_eq!(
        insert("'1'", "INT"),
        "Expected type INTEGER for field `C` but got STRING(1)"
    );
    assert!(insert("ARRAY[1 / 0]", "ARRAY<INT>").contains("by zero"));
    assert!(insert("X + 1", "INT").starts_with("Unsupported column reference in insert value"));
}

#[test]
fn decimal_keys_are_normalized_to_the_column_scale() {
    let settings = Settings::default();
    let mut row = vec![Value::Null; 5];
    row.push("1.5".parse::<bigdecimal::BigDecimal>().unwrap().into());
    let key = compiler(&settings)
        .compile(&parse_expression("N").unwrap(), "Group By")
        .unwrap();
    assert_eq!(
        text(
            &key.evaluate(&row, &mut Meter::default(), &mut |failure| panic!(
                "{failure}"
            ))
            .unwrap(),
            key.sql_type().unwrap()
        ),
        "1.50"
    );
    assert_eq!(
        run_with(
            "ARRAY_DISTINCT(ARRAY[N, CAST(1.5 AS DECIMAL(4, 2))])",
            &row,
            &settings
        ),
        "[1.50]"
    );
    assert_eq!(run_with("N", &row, &settings), "1.5");
}

#[test]
fn decimals_of_one_value_are_equal_at_any_scale_and_depth() {
    let settings = Settings::default();
    let schema = parse_schema(
        "N DECIMAL(4, 2), A ARRAY<DECIMAL(4, 2)>, S STRUCT<X DECIMAL(4, 2)>",
        &NoTypes,
    )
    .unwrap();

    let run = |sql: &str, role: &str, given: &str| {
        let number = Value::from(given.parse::<bigdecimal::BigDecimal>().unwrap());
        let row = [
            number.clone(),
            Value::array([number.clone()]),
            Value::structure([number]),
        ];
        let compiled = Compiler::new(&schema, &settings)
            .compile(&parse_expression(sql).unwrap(), role)
            .unwrap();

        text(
            &compiled
                .evaluate(&row, &mut Meter::default(), &mut |failure| {
                    panic!("{failure}")
                })
                .unwrap(),
            compiled.sql_type().unwrap(),
        )
    };

    for given in ["1.5", "1.50", "1.500"] {
        assert_eq!(
            ["N", "A", "S", "A[1]"].map(|sql| run(sql, "Group By", given)),
            ["1.50", "[1.50]", "Struct{X=1.50}", "1.50"]
        );
        assert_eq!(
            ["ARRAY_CONTAINS(A, N)", "A = ARRAY[N]", "S = STRUCT(X := N)"]
                .map(|sql| run(sql, "Select", given)),
            ["true"; 3]
        );
        assert_eq!(
            ["S->X", "A[1]"].map(|sql| run(sql, "Select", given)),
            [given; 2]
        );
    }

    assert_eq!(
        ["1.505", "0.001", "0.000"].map(|given| run("N", "Group By", given)),
        ["1.505", "0.001", "0.00"]
    );
}

#[test]
fn decimals_match_java_reference_results() {
    for line in include_str!("../../../../../tests/golden/decimals/cases.jsonl").lines() {
        let java: serde_json::Value = serde_json::from_str(line).unwrap();
        let input = java["input"].as_str().unwrap();
        let rounded = run(&format!("CAST('{input}' AS DECIMAL(400, 2))"));
        let Some(scale) = java["scale"].as_i64() else {
            assert!(rounded.contains("Not a decimal number"), "{line}");
            continue;
        };
        let exact = format!("CAST('{input}' AS DECIMAL(400, {}))", scale.max(0));
        assert_eq!(rounded, java["rounded"][0], "{line}");
        assert_eq!(run(&exact), java["plain"], "{line}");
        assert_eq!(
            run(&format!("CAST({exact} AS BIGINT)")),
            java["long"].to_string(),
            "{line}"
        );
        let double: f64 = run(&format!("CAST({exact} AS DOUBLE)")).parse().unwrap();
        assert_eq!(format!("{:x}", double.to_bits()), java["double"], "{line}");
    }
}
