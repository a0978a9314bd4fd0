//! Tests of multipart uploads: concurrency, order and checksums.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ottla_object_storage::{AwsLogin, Bucket, ConnectionSettings, Error, S3Options};
use ottla_security::aws::AwsCredentials;
use ottla_security::certificates::{Authority, Validity};
use ottla_security::http::ProxyMode;
use ottla_security::secret::Secret;
use ottla_security::security_protocol::SecurityProtocol;
use ottla_security::settings::Settings;
use ottla_security::tls::{ClientTls, ServerTls};
use ottla_security::transport::TlsStream;
use test_support::wait::wait_until;
use tokio::net::{TcpListener, TcpStream};

use super::mock::{Mock, S3, error_response, response};

const ACCEPTED: &str = "<Result><UploadId>7</UploadId><ETag>1</ETag></Result>";
/// The standard CRC-32 test input, whose checksum is well known.
const PART: &str = "123456789";
const CRC: &str = "x-amz-checksum-crc32: y/Q5Jg==";
const SHA256: &str = "x-amz-content-sha256: 15e2b0d3c33891ebb0f1ef609ec41942";

fn with_header(header: &str) -> String {
    response(200, "").replacen("\r\n", &format!("\r\n{header}\r\n"), 1)
}

/// Starts a mock that passes part uploads to `answer`, and accepts all other requests.
fn store(mut answer: impl FnMut(&str) -> String + Send + 'static) -> Mock {
    Mock::start(move |request| {
        if request.starts_with("PUT") {
            answer(request)
        } else {
            response(200, ACCEPTED)
        }
    })
}

/// Returns a bucket with parts as small as [`PART`].
fn bucket(url: &str, tls: Option<ClientTls>) -> Bucket {
    let keys = AwsCredentials {
        access_key_id: "ID".into(),
        secret_access_key: Secret::new("s"),
        session_token: None,
        expires_at_ms: None,
    };

    let connection = ConnectionSettings {
        way: ProxyMode::Direct,
        tls: tls.map(Arc::new),
        attempt_timeout: Duration::from_secs(60),
        max_timeouts: 2,
        call_timeout: Duration::from_secs(120),
        retries: 1,
        first_pause: Duration::from_millis(100),
        on_retry: Box::new(drop),
    };

    let options = S3Options {
        bucket: "b".into(),
        region: "us-east-1".into(),
        endpoint: Some(url.into()),
        is_path_style: true,
        login: AwsLogin::new(Some(keys)),
        headers: Vec::new(),
        sends_md5: false,
        part_bytes: PART.len() as u64,
        connection,
        login_name: String::new(),
        region_name: String::new(),
    };
    Bucket::s3(options).unwrap()
}

async fn tls_bucket(mock: &Mock) -> Bucket {
    let authority = Authority::new("CN=ca", Validity::days(1)).unwrap();
    let issued = authority
        .issue("CN=store", &["127.0.0.1"], Validity::days(1))
        .unwrap();
    let keys = [
        ("ssl.keystore.key", issued.key.expose()),
        (
            "ssl.keystore.certificate.chain",
            issued.certificate.as_str(),
        ),
    ];

    let server =
        Arc::new(ServerTls::new(&Settings::from_iter(keys), SecurityProtocol::Ssl).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let behind = mock.url.replace("http://", "");
    let url = format!("https://{}", listener.local_addr().unwrap());

    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let server = Arc::clone(&server);
            let behind = behind.clone();
            tokio::spawn(async move {
                let mut socket = TlsStream::accept(socket, &server).await.ok()?;
                tokio::io::copy_bidirectional(
                    &mut socket,
                    &mut TcpStream::connect(behind).await.ok()?,
                )
                .await
                .ok()
            });
        }
    });

    bucket(
        &url,
        Some(
            ClientTls::new(&Settings::from_iter([(
                "ssl.truststore.certificates",
                authority.certificate(),
            )]))
            .unwrap(),
        ),
    )
}

async fn upload_two_parts(bucket: &Bucket, key: &str) -> Result<u64, Error> {
    let mut upload = bucket.upload(key);
    upload.write(PART.repeat(2).into()).await?;
    upload.finish().await
}

#[tokio::test(flavor = "multi_thread")]
async fn uploads_share_four_part_slots_and_each_is_guaranteed_one() {
    let mock = store(|_| String::new());
    let part = Bytes::from(vec![0; 8 << 20]);
    let bucket = mock.bucket(S3);
    let taken = Arc::new(AtomicUsize::new(0));
    for (key, parts) in [("first", 4), ("second", 1)] {
        let mut upload = bucket.upload(key);
        let part = part.clone();
        let taken = Arc::clone(&taken);
        tokio::spawn(async move {
            for _ in 0..8 {
                upload.write(part.clone()).await.unwrap();
                taken.fetch_add(1, Ordering::Relaxed);
            }
        });
        wait_until("the parts are under way", || {
            mock.count(&[&format!("PUT /b/{key}?")]) >= parts
        });
    }

    assert_eq!(
        (taken.load(Ordering::Relaxed), mock.count(&["PUT"])),
        (5, 5)
    );
}

#[tokio::test]
async fn parts_keep_their_order_when_the_first_arrives_last() {
    let mut first = Some(error_response(503, "SlowDown"));
    let mock = store(move |request| {
        let number = if request.contains("partNumber=1") {
            "one"
        } else {
            "two"
        };
        first
            .take_if(|_| number == "one")
            .unwrap_or_else(|| response(200, "").replace("\"1\"", number))
    });
    upload_two_parts(&bucket(&mock.url, None), "a")
        .await
        .unwrap();
    assert_eq!(
        mock.count(&["one</ETag><PartNumber>1<", "two</ETag><PartNumber>2<"]),
        1
    );
}

#[tokio::test]
async fn a_confirmed_crc_replaces_the_sha_256_of_a_part_only_over_tls() {
    let mock = store(|_| with_header(CRC));
    let secured = tls_bucket(&mock).await;
    upload_two_parts(&secured, "secured").await.unwrap();
    assert_eq!(
        (
            mock.count(&["PUT"]),
            mock.count(&[CRC, "UNSIGNED-PAYLOAD", ";x-amz-checksum-crc32;"])
        ),
        (2, 2)
    );
    secured.put("whole", PART.into()).await.unwrap();
    upload_two_parts(&bucket(&mock.url, None), "plain")
        .await
        .unwrap();
    assert_eq!((mock.count(&[CRC]), mock.count(&[SHA256])), (2, 3));
}

#[tokio::test]
async fn a_part_whose_crc_is_not_confirmed_is_sent_again_with_its_sha_256() {
    for answer in [
        response(200, ""),
        with_header("x-amz-checksum-crc32: AAAAAA=="),
        error_response(501, "NotImplemented"),
    ] {
        let mock = store(move |request| {
            if request.contains(CRC) {
                answer.clone()
            } else {
                response(200, "")
            }
        });

        let bucket = tls_bucket(&mock).await;
        for key in ["first", "later"] {
            upload_two_parts(&bucket, key).await.unwrap();
            assert_eq!(mock.count(&[key, SHA256]), 2);
        }

        assert_eq!(
            (
                mock.count(&["first", CRC]).min(1),
                mock.count(&["later", CRC])
            ),
            (1, 0)
        );
    }
}

#[tokio::test]
async fn a_server_that_cannot_join_parts_with_crcs_gets_the_next_upload_without() {
    let mock = Mock::start(|request| match request {
        _ if request.starts_with("PUT") => with_header(CRC),
        _ if request.starts_with("POST /b/first?uploadId") => error_response(400, "InvalidRequest"),
        _ => response(200, ACCEPTED),
    });
    let bucket = tls_bucket(&mock).await;
    upload_two_parts(&bucket, "first").await.unwrap_err();
    upload_two_parts(&bucket, "later").await.unwrap();
    assert_eq!(
        (mock.count(&["first", CRC]), mock.count(&["later", SHA256])),
        (2, 2)
    );
}
