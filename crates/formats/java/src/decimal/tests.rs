use bigdecimal::RoundingMode::{Ceiling, Down, Floor, HalfDown, HalfUp};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;

/// The test cases are generated and documented by tests/golden/decimals/Cases.java.
#[test]
fn decimals_match_java() {
    for line in include_str!("../../../../../tests/golden/decimals/cases.jsonl").lines() {
        let java: Value = serde_json::from_str(line).unwrap();
        let input = java["input"].as_str().unwrap();
        let describe = |number: BigDecimal| {
            json!({
                "input": input,
                "text": to_java_string(&number),
                "plain": to_plain_string(&number),
                "precision": number.digits(),
                "scale": number.fractional_digit_count(),
                "long": long_value(&number),
                "double": format!("{:x}", double_value(&number).to_bits()),
                "float": format!("{:x}", float_text(&number).parse::<f32>().unwrap().to_bits()),
                "bytes": to_bytes(&number).iter().map(|byte| format!("{byte:02x}")).collect::<String>(),
                "rounded": ([HalfUp, HalfDown, Ceiling, Floor, Down].map(|mode| to_java_string(&number.with_scale_round(2, mode)))),
                "exact": set_scale(&number, 2).as_ref().map(to_java_string),
            })
        };

        assert_eq!(
            parse(input).map_or(json!({"input": input, "text": null}), describe),
            java
        );
    }
}

#[test]
fn digits_and_exponents_have_limits() {
    assert!(
        parse(&"9".repeat(MAX_NUMBER_CHARS)).is_some()
            && parse("1e16383").is_some()
            && parse("1e-16383").is_some()
    );
    assert_eq!(
        [&"9".repeat(MAX_NUMBER_CHARS + 1), "1e16384", "0.1e-16383"].map(parse),
        [None, None, None]
    );
    // These cases would hang if the implementation computed the huge power of ten.
    let tiny = from_bytes(&[1], i64::MAX);
    assert_eq!((set_scale(&tiny, 2), long_value(&tiny)), (None, 0));
}

proptest! {
    #[test]
    fn strings_and_bytes_round_trip(bytes in prop::collection::vec(any::<u8>(), 1..20), scale in -50..50_i64) {
        let number = from_bytes(&bytes, scale);
        prop_assert_eq!(parse(&to_java_string(&number)).unwrap().into_bigint_and_scale(), from_bytes(&to_bytes(&number), scale).into_bigint_and_scale());
        prop_assert_eq!(parse(&to_plain_string(&number)), Some(number));
    }
}
