//! Tests parsing of store URLs and Aiven plug-in settings. No requests are sent.

use ottla_object_storage::Bucket;
use proptest::prelude::*;

use super::mock::open;

const CLASS: &str = "backend.class=io.aiven.kafka.tieredstorage.storage";

#[test]
fn a_url_names_a_folder() {
    for (url, object) in [
        ("s3://b", "s3://b/k"),
        ("S3://b/p/q/?region=r", "s3://b/p/q/k"),
        ("file:///a%20b/", "/a b/k"),
        ("/a:b", "/a:b/k"),
    ] {
        assert_eq!(Bucket::from_url(url).unwrap().url_of("k"), object);
    }

    for wrong in [
        "",
        "s3:/b",
        "s3//b",
        "s3://",
        "s3://id:s3cret@b",
        "s3://b//p",
        "s3://b/..",
        "s3://b?key=s3cret",
        "ftp://b",
        "file://a/b",
    ] {
        assert!(
            !Bucket::from_url(wrong)
                .expect_err(wrong)
                .to_string()
                .contains("s3cret")
        );
    }
}

#[test]
fn a_setting_is_used_or_named_in_a_warning() {
    for (settings, warned) in [
        (
            "filesystem.FileSystemStorage root=/a overwrite.enabled=true s3.region=r",
            "s3.region",
        ),
        (
            "s3.S3Storage s3.bucket.name=b aws.checksum.check.enabled=true aws.certificate.check.enabled=false",
            "aws.certificate.check.enabled",
        ),
        (
            "gcs.GcsStorage gcs.bucket.name=b gcs.credentials.default=false gcs.resumable.upload.chunk.size=262144",
            "gcs.resumable",
        ),
        (
            "azure.AzureBlobStorage azure.container.name=b azure.account.name=a \
             azure.account.key=a2V5 azure.upload.block.size=102400 x=1",
            "x ",
        ),
    ] {
        let warnings = open(&format!("{CLASS}.{settings}")).unwrap().1;
        assert!(
            warnings.len() == 1 && warnings[0].starts_with(&format!("rsm.config.storage.{warned}")),
            "{warnings:?}"
        );
    }
}

#[test]
fn a_wrong_setting_is_refused_by_name() {
    for (others, wrong) in [
        ("", "backend.class=com.example.Store"),
        ("url=s3://b", "s3.bucket.name=other"),
        ("url=s3://b", "s3.storage.class=GLACIER"),
        ("url=s3://b", "s3.endpoint.url=http://id:s3cret@localhost"),
        ("url=s3://b", "s3.multipart.upload.part.size=1"),
        ("url=s3://b", "aws.secret.access.key=s3cret"),
        (
            "url=s3://b",
            "aws.credentials.provider.class=com.example.Keys",
        ),
        ("url=s3://b", "proxy.host=localhost"),
        ("url=s3://b", "credentials=s3cret"),
        ("url=gs://b", "gcs.credentials.json=s3cret"),
        (
            "url=gs://b",
            r#"gcs.credentials.json={"type":"external_account"}"#,
        ),
        ("url=az://b?account=a", "azure.account.key=s3cret!"),
        ("url=az://b", "azure.connection.string=s3cret"),
    ] {
        let error = open(&format!("{others} {wrong}"))
            .expect_err(wrong)
            .to_string();
        assert!(
            error.contains(wrong.split('=').next().unwrap()) && !error.contains("s3cret"),
            "{error}"
        );
    }
}

proptest! {
    #[test]
    fn no_url_causes_a_panic_or_a_multiline_error(url in "(s3://|gs://|az://|file:)(b|/|\\.|\\?|&|%|:|ü|\n|endpoint=http://|region=){0,8}") {
        prop_assert!(Bucket::from_url(&url).err().is_none_or(|error| !error.to_string().contains('\n')));
    }
}
