//! Finds the AWS region in a host name, the environment or the profile.

use super::profiles::Profiles;
use crate::java_properties;
use crate::quote::quote;

/// Returns the last label of `host` that looks like a region, such as `us-gov-west-1`. It matches a
/// pattern rather than a list, so new regions need no release.
pub fn region_of_host(host: &str) -> Option<String> {
    const DIRECTIONS: [&str; 9] = [
        "central",
        "east",
        "north",
        "northeast",
        "northwest",
        "south",
        "southeast",
        "southwest",
        "west",
    ];

    let is_region = |label: &&str| match label.split('-').collect::<Vec<_>>()[..] {
        [area, ref middle @ .., direction, number] => {
            let is_area = (area.len() == 2 || area == "eusc") && middle.len() <= 1;
            is_area && DIRECTIONS.contains(&direction) && number.parse::<u8>().is_ok()
        }
        _ => false,
    };

    host.to_ascii_lowercase()
        .rsplit('.')
        .find(is_region)
        .map(str::to_owned)
}

/// Returns the configured region. The profile is `chosen`, else `AWS_PROFILE`, else the default.
pub(crate) fn configured_region(
    profiles: &Profiles,
    chosen: Option<&str>,
) -> Result<Option<String>, String> {
    let of_java = java_properties::get("aws.region")
        .map_err(|error| error.0)?
        .map(|option| option.value.clone());
    of_java
        .or_else(|| profiles.setting(chosen, &["AWS_REGION", "AWS_DEFAULT_REGION"], "region"))
        .map(validate_region)
        .transpose()
}

/// Rejects a region that is not safe to embed in a host name.
pub(crate) fn validate_region(region: String) -> Result<String, String> {
    match region
        .bytes()
        .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
    {
        true => Ok(region),
        false => Err(format!(
            "{} is not a valid AWS region, such as eu-west-1",
            quote(&region)
        )),
    }
}
