use super::Enctype::{Aes128Sha1, Aes128Sha256, Aes256Sha1, Aes256Sha384};
use super::*;
use crate::error::assert_contains;

const FILE: &str = r#"
Text before the first section.
[logging]
 default = FILE:/var/log/krb5libs.log
[libdefaults]
 ; a comment
 default_realm = A.COM  # the usual one
 default_realm = SECOND
 clockskew = 2m
 udp_preference_limit=1
 kdc_timeout = 2500
 dns_lookup_kdc = no
 default_keytab_name = "FILE:/a b/%{uid}"
[realms]*
 A.COM = {
  kdc = one:750 two
  auth_to_local_names = {
   kdc = not this
  }
  kdc* = three
 }*
 B.COM =
 {
  kdc = four
 }
[domain_realm]
 .b.com = B.COM
 x.b.com = A.COM
"#;

fn libdefaults(line: &str) -> Result<Config, Error> {
    Config::parse(&format!("[libdefaults]\n{line}"))
}

#[test]
fn parsing_is_independent_of_file_encoding() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let windows = format!("\u{feff}{}", FILE.trim().replace('\n', "\r\n"));
    for bytes in [
        FILE.into(),
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.into_bytes(),
    ] {
        std::fs::write(&file, bytes).unwrap();
        let config = Config::load(Some(file.path())).unwrap();
        assert_eq!(
            (
                config.default_realm(),
                config.clock_skew_secs,
                config.udp_preference_limit
            ),
            (Some("A.COM"), 120, 1)
        );
        assert_eq!(
            (config.kdc_timeout.as_millis(), config.dns_lookup_kdc),
            (2500, false)
        );
        assert_eq!(
            (config.kdcs("A.COM"), config.kdcs("B.COM")),
            (vec!["one:750", "two", "three"], vec!["four"])
        );

        let realms =
            ["h.b.com", "x.b.com", "y.x.b.com", "b.com"].map(|host| config.realm_of_host(host));
        assert_eq!(realms, [Some("B.COM"), Some("A.COM"), Some("A.COM"), None]);
        let keytab = config
            .file_name("OTTLA_UNSET", "default_keytab_name", "")
            .unwrap();
        assert_eq!(
            keytab,
            format!("FILE:/a b/{}", ottla_sys::process::real_user_id().unwrap())
        );
    }
}

#[test]
fn includes_are_ordered_and_cycles_are_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let main = folder.path().join("krb5.conf");
    let parts = folder.path().join("parts");
    std::fs::create_dir(&parts).unwrap();

    for name in ["b.conf", "a", "a.conf.rpmsave", ".hidden.conf"] {
        std::fs::write(
            parts.join(name),
            format!("[realms]\nA = {{\nkdc = {name}\n}}"),
        )
        .unwrap();
    }

    std::fs::write(
        &main,
        format!(
            "[realms]\nincludedir {}\nA = {{\nkdc = main\n}}",
            parts.display()
        ),
    )
    .unwrap();

    let list = std::env::join_paths([folder.path().join("missing"), main.clone()]).unwrap();
    assert_eq!(
        Config::read(&config_files(None, Some(list)))
            .unwrap()
            .kdcs("A"),
        ["a", "b.conf", "main"]
    );
    assert_contains(
        Config::read(&config_files(None, Some(parts.join("missing").into()))).unwrap_err(),
        "cannot read",
    );

    std::fs::write(parts.join("c"), format!("include {}", main.display())).unwrap();
    assert_contains(Config::load(Some(&main)).unwrap_err(), "too many includes");
}

#[test]
fn lists_of_encryption_types_have_families_and_exclusions() {
    let list = |line| libdefaults(line).unwrap().enctypes("default_tkt_enctypes");
    assert_eq!(
        list("permitted_enctypes = DEFAULT -aes128-cts").unwrap(),
        [Aes256Sha1, Aes256Sha384, Aes128Sha256]
    );
    assert_eq!(
        list("default_tkt_enctypes = rc4-hmac, aes128-cts aes-sha1").unwrap(),
        [Aes128Sha1, Aes256Sha1]
    );
    assert_contains(
        list("default_tkt_enctypes = rc4-hmac").unwrap_err(),
        "\"rc4-hmac\", and only AES",
    );
}

#[test]
fn config_errors_report_their_location() {
    assert_contains(
        libdefaults("clockskew = soon").unwrap_err(),
        "clockskew in krb5.conf is \"soon\"",
    );
    assert_contains(
        libdefaults("default_realm A").unwrap_err(),
        "line 2: this is not a setting",
    );
    assert_contains(libdefaults("}").unwrap_err(), "line 2: unmatched }");
    assert_contains(
        libdefaults("A = {\n[realms]").unwrap_err(),
        "line 3: a group before",
    );
    assert_contains(
        libdefaults(&"A = {\n".repeat(100)).unwrap_err(),
        "nested too deeply",
    );
    assert_contains(
        libdefaults(&"a = b\n".repeat(100_001)).unwrap_err(),
        "more than 100000 settings",
    );
    assert_eq!(
        ["90", "1d 2h3m4s", "2:03", "1h30", "-1"].map(parse_duration_secs),
        [Some(90), Some(93_784), Some(7380), Some(3630), None]
    );
}
