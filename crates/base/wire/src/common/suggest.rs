//! Finds the known name that is most similar to a misspelt one, for "did you mean".

use strsim::osa_distance;

/// Returns the known name closest to `name`, if close enough for a typo. Ties go to the first.
///
/// A swap of two adjacent characters counts as one edit.
pub fn closest<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    closest_of(name, &mut known.into_iter())
}

fn closest_of<'a>(name: &str, known: &mut dyn Iterator<Item = &'a str>) -> Option<&'a str> {
    let lower = name.to_lowercase();
    let allowed = (name.chars().count() / 3).clamp(1, 4);
    known
        // Skip the distance computation for names of very different length.
        .filter(|candidate| candidate.chars().count().abs_diff(name.chars().count()) <= allowed)
        .map(|candidate| (osa_distance(&lower, &candidate.to_lowercase()), candidate))
        .filter(|&(distance, _)| distance <= allowed)
        .min_by_key(|&(distance, _)| distance)
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typos_get_a_suggestion() {
        let known = ["orders", "order-items", "payments"];
        assert_eq!(closest("odrers", known), Some("orders"));
        assert_eq!(closest("Orders", known), Some("orders"));
        assert_eq!(closest("payment", known), Some("payments"));
        assert_eq!(closest("shipments-eu", known), None);
        assert_eq!(closest("x", known), None);
    }
}
