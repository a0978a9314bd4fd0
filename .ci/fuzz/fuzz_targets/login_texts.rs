//! Fuzzes command lines, AWS config files, `credential_process` and STS responses, and `NO_PROXY`.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_security::aws::{AwsCredentials, parse_aws_profiles, region_of_host, xml_text};
use ottla_security::command::split_command;
use ottla_security::http::is_no_proxy_host;

fuzz_target!(|text: &str| {
    assert!(
        split_command(text)
            .ok()
            .is_none_or(|words| !words[0].is_empty())
    );
    let _ = (
        parse_aws_profiles(text, true),
        parse_aws_profiles(text, false),
    );
    let _ = (
        AwsCredentials::from_process_output(text),
        xml_text(text, "Code"),
        region_of_host(text),
    );
    let (host, list) = text.split_once(' ').unwrap_or(("10.0.0.1", text));
    let _ = is_no_proxy_host(list, host, 443);
});
