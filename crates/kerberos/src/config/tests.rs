use super::*;

#[test]
fn an_empty_file_has_no_realm() {
    assert_eq!(Config::parse("").unwrap().default_realm(), None);
}
