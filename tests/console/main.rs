//! The web console through its API, on real processes.

mod ad_hoc;
mod clusters;
mod examples;
mod fixture;
mod formats;
mod groups;
mod internal_topics;
mod pages;
mod parsers;
mod previews;
mod produce;
mod records;
mod rules;
mod serving;
mod tiered;
