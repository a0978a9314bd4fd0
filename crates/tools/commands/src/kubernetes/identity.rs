//! Fills the secrets that make up a cluster's identity: its ids, the nodes' passwords and the CA.
//!
//! Invariant: a stored value never changes, except the nodes' certificate, which each run renews.

use anyhow::{Context, bail};
use ottla_security::certificates::{
    Issued, Validity, authority_from, lifetime_days, new_root_certificate, random_hex,
    validate_host_name,
};
use ottla_security::sasl::NODE_USER;
use ottla_tiered_storage::generate_private_key;
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;

use super::release::{GeneratedTls, Release};
use super::secret::Secret;

/// Adds what the cluster's secret lacks. `is_running` says whether any pod is ready.
pub(super) fn fill_cluster_secret(
    secret: &mut Secret,
    release: &Release,
    is_running: bool,
) -> anyhow::Result<()> {
    let name = secret.name.clone();
    if is_running && secret.get("cluster-id").is_none() {
        bail!(
            "the cluster runs, but its secret {name} is missing or has no cluster-id; restore it, \
             because new ids and passwords would lock restarted pods out"
        );
    }
    let voters = secret.get_or_generate("voters", || Ok(release.voters.to_string()))?;
    if voters != release.voters.to_string() {
        bail!(
            "replicas cannot change between 1 and 3 or more, because the quorum has a size of \
             {voters}; install another release, or uninstall this one and delete its volumes and \
             the secret {name}"
        );
    }
    let secure = secret.get("secure");
    if secure.is_some_and(|stored| stored != release.is_secure.to_string()) {
        bail!(
            "secure cannot change, because a restarted pod could not reach the others; install \
             another release, or uninstall this one and delete its volumes and the secret {name}"
        );
    }

    let new_id = || anyhow::Ok(Uuid::random(&mut Random::from_entropy()).to_string());
    secret.get_or_generate("cluster-id", new_id)?;
    for id in 0..release.voters {
        secret.get_or_generate(&format!("directory-id-{id}"), new_id)?;
    }
    for key in ["node-password", "metrics-password"] {
        secret.get_or_generate(key, || Ok(random_hex()?))?;
    }
    secret.get_or_generate("metrics-username", || Ok("prometheus".to_owned()))?;
    if release.has_bucket {
        secret.get_or_generate("bucket.pem", || Ok(generate_private_key()?))?;
    }
    Ok(())
}

/// Checks that the secret is that of the running cluster, and records whether that is secured.
pub(super) fn confirm_cluster(
    secret: &mut Secret,
    release: &Release,
    running_id: Option<String>,
) -> anyhow::Result<()> {
    let stored = secret.get("cluster-id").unwrap_or_default();
    if let Some(id) = running_id.filter(|id| *id != stored) {
        bail!(
            "the cluster on the volumes has the id {id}, but the secret {} has '{stored}'; restore \
             that cluster's secrets, or uninstall and delete the volumes for a new cluster",
            secret.name
        );
    }

    secret.set("secure", &release.is_secure.to_string());
    Ok(())
}

/// Creates the CA if there is none, and issues a new certificate for the nodes.
pub(super) fn renew_certificate(
    ca: &mut Secret,
    nodes: &mut Secret,
    tls: &GeneratedTls,
) -> anyhow::Result<()> {
    if !ca.exists() {
        if nodes.exists() {
            bail!(
                "the secret {} is missing; restore it, or delete {} too for a new CA, which \
                 needs a restart of all pods at once",
                ca.name,
                nodes.name
            );
        }
        let root = new_root_certificate()?;
        ca.set("tls.crt", &root.certificate);
        ca.set("tls.key", root.key.expose());
    }
    let (certificate, key) = ca
        .get("tls.crt")
        .zip(ca.get("tls.key"))
        .with_context(|| format!("the secret {} needs tls.crt and tls.key", ca.name))?;
    let authority = authority_from(Issued {
        certificate,
        key: ottla_security::secret::Secret::new(key),
    });

    let hosts = tls.hosts.iter().map(|host| validate_host_name(host));
    let hosts = hosts.collect::<Result<Vec<String>, _>>()?;
    let hosts: Vec<&str> = hosts.iter().map(String::as_str).collect();
    let issued = authority.issue(&format!("CN={NODE_USER}"), &hosts, Validity::days(tls.days))?;
    nodes.set("tls.crt", &issued.certificate);
    nodes.set("tls.key", issued.key.expose());
    nodes.set("ca.crt", authority.certificate());
    Ok(())
}

/// Returns a warning if the CA lasts under a year, as with cert-manager's defaults.
pub(super) fn short_lived_ca_warning(pem: &[u8]) -> Option<String> {
    let days = lifetime_days(pem).filter(|days| *days < 365)?;
    Some(format!(
        "the CA lasts only {days} days, and clients fail after each renewal until they have the \
         new one; give its Certificate a duration of years, such as 87600h"
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn missing(name: &str) -> Secret {
        Secret::new(name, Value::Null)
    }

    /// Returns the secret as the next run reads it.
    fn stored(secret: &Secret) -> Secret {
        let mut object = secret.object.clone();
        object["metadata"]["resourceVersion"] = "1".into();
        Secret::new(&secret.name, object)
    }

    fn release(voters: u8, has_bucket: bool) -> Release {
        Release {
            voters,
            has_bucket,
            ..Release::default()
        }
    }

    #[test]
    fn ids_and_passwords_are_generated_once() {
        let mut first = missing("c");
        first.set("node-password", "chosen");
        fill_cluster_secret(&mut first, &release(3, false), false).expect("filled");
        assert_eq!(first.get("node-password").as_deref(), Some("chosen"));
        assert!(first.get("directory-id-2").is_some());
        assert_ne!(first.get("directory-id-2"), first.get("directory-id-1"));

        let mut second = stored(&first);
        fill_cluster_secret(&mut second, &release(3, false), true).expect("filled");
        assert!(!second.is_changed);

        let error = fill_cluster_secret(&mut second, &release(1, false), true).expect_err("fixed");
        assert!(error.to_string().contains("replicas cannot change"));
        let error = fill_cluster_secret(&mut missing("c"), &release(3, false), true);
        assert!(error.expect_err("lost").to_string().contains("restore it"));
    }

    #[test]
    fn a_cluster_that_has_run_keeps_its_id_and_security() {
        let plain = release(1, false);
        let mut secured = release(1, false);
        secured.is_secure = true;
        let mut secret = missing("c");
        fill_cluster_secret(&mut secret, &secured, false).expect("filled");
        fill_cluster_secret(&mut secret, &plain, true).expect("not recorded");

        let error = confirm_cluster(&mut secret, &plain, Some("other".to_owned()));
        assert!(error.expect_err("other").to_string().contains("secret c"));
        let id = secret.get("cluster-id");
        confirm_cluster(&mut secret, &plain, id).expect("same");

        fill_cluster_secret(&mut secret, &plain, true).expect("unchanged");
        let error = fill_cluster_secret(&mut secret, &secured, true).expect_err("fixed");
        assert!(error.to_string().contains("secure cannot change"));
    }

    #[test]
    fn only_a_ca_that_lasts_under_a_year_gets_a_warning() {
        let authority = authority_from(new_root_certificate().expect("a CA"));
        let warning = |days: u32| {
            let issued = authority.issue("CN=ca", &[], Validity::days(days));
            short_lived_ca_warning(issued.expect("issued").certificate.as_bytes())
        };

        assert!(warning(90).is_some_and(|text| text.starts_with("the CA lasts only 9")));
        assert_eq!(warning(365), None);
        assert_eq!(
            short_lived_ca_warning(authority.certificate().as_bytes()),
            None
        );
    }

    #[test]
    fn a_renewal_keeps_the_ca_and_never_replaces_a_lost_one() {
        let tls = GeneratedTls {
            ca_secret: "ca".to_owned(),
            secret: "tls".to_owned(),
            hosts: vec!["kafka-0.default.svc".to_owned(), "10.0.0.1".to_owned()],
            days: 1,
        };
        let mut ca = missing("ca");
        let mut first = missing("tls");
        renew_certificate(&mut ca, &mut first, &tls).expect("issued");
        assert_ne!(first.get("tls.key"), ca.get("tls.key"));

        let mut ca = stored(&ca);
        let mut second = stored(&first);
        renew_certificate(&mut ca, &mut second, &tls).expect("renewed");
        assert!(!ca.is_changed);
        assert_eq!(second.get("ca.crt"), ca.get("tls.crt"));
        assert_ne!(second.get("tls.crt"), first.get("tls.crt"));

        let error = renew_certificate(&mut missing("ca"), &mut second, &tls).expect_err("lost");
        assert!(error.to_string().contains("restore it"));
    }
}
