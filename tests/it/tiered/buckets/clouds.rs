//! Tests of the object store client against servers that fail, hang or respond incorrectly.

use std::io::{Read, Write};
use std::net::TcpListener;

use bytes::Bytes;
use ottla_object_storage::{Condition, ErrorKind};
use test_support::wait::wait_until;

use super::mock::{AZURE, EMPTY_LIST, GCS, Mock, S3, error_response, read_request, response};

#[tokio::test]
async fn a_missing_bucket_or_another_server_is_not_a_missing_object() {
    for (settings, code) in [
        (S3, "NoSuchBucket"),
        (GCS, "NoSuchBucket"),
        (AZURE, "ContainerNotFound"),
        (S3, ""),
    ] {
        let bucket = Mock::start(move |_| error_response(404, code)).bucket(settings);
        let reads = [
            bucket.get("a", 1).await.err(),
            bucket.head("a").await.err(),
            bucket.list("").await.err(),
            bucket.check().await.err(),
        ];

        for error in reads
            .into_iter()
            .chain([bucket.delete("a").await.err()])
            .map(Option::unwrap)
        {
            assert!(
                error.kind() == ErrorKind::Unavailable && error.to_string().contains(code),
                "{error}"
            );
        }
    }

    let mock = Mock::start(|request| {
        if request.contains("list-type") {
            response(200, EMPTY_LIST)
        } else {
            response(404, "")
        }
    });
    assert!(mock.bucket(S3).head("a").await.unwrap_err().is_not_found());
}

#[tokio::test]
async fn a_server_without_ranges_or_etags_supports_only_puts_and_prefix_reads() {
    let bucket = Mock::start(|_| response(200, "0123").replace("etag", "other")).bucket(S3);
    bucket.put("a", "0123".into()).await.unwrap();
    assert_eq!(bucket.get_range("a", 0..2).await.unwrap(), "01");
    assert_eq!(
        bucket.get_range("a", 2..4).await.unwrap_err().kind(),
        ErrorKind::Unavailable
    );
}

#[tokio::test]
async fn a_listing_is_complete_or_fails() {
    let page = |key: &str, more: &str| {
        let object = format!(
            "<Contents><Key>{key}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        );
        response(
            200,
            &format!("<ListBucketResult>{more}{object}</ListBucketResult>"),
        )
    };

    let next = "<IsTruncated>true</IsTruncated><NextContinuationToken>two</NextContinuationToken>";
    let mock = Mock::start(move |request| {
        if request.contains("token=two") {
            page("b", "")
        } else {
            page("a", next)
        }
    });
    assert_eq!(mock.bucket(S3).list("").await.unwrap().len(), 2);

    for answer in [
        response(200, "<html></html>"),
        page("a", "<IsTruncated>true</IsTruncated>"),
        page("a", next),
    ] {
        assert_eq!(
            Mock::start(move |_| answer.clone())
                .bucket(S3)
                .list("")
                .await
                .unwrap_err()
                .kind(),
            ErrorKind::Unavailable
        );
    }
}

#[tokio::test]
async fn a_list_leaves_out_the_objects_that_stand_for_folders() {
    let object = |key| {
        format!(
            "<Contents><Key>{key}</Key><Size>0</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        )
    };
    let page = format!(
        "<ListBucketResult>{}</ListBucketResult>",
        ["a/", "a/b/", "a/b/c"].map(object).concat()
    );
    let listed = Mock::start(move |_| response(200, &page))
        .bucket(S3)
        .list("")
        .await
        .unwrap();
    assert_eq!(
        Vec::from_iter(listed.iter().map(|object| object.key.as_str())),
        ["a/b/c"]
    );
}

#[tokio::test]
async fn the_probe_fails_if_plain_writes_are_rejected_too() {
    Mock::start(|_| error_response(400, "InvalidRequest"))
        .bucket(S3)
        .honours_conditions()
        .await
        .unwrap_err();
}

#[tokio::test]
async fn an_expired_login_starts_no_probe() {
    let mock = Mock::start(|_| error_response(400, "ExpiredToken"));
    mock.bucket(S3)
        .try_put("owner", "1".into(), Condition::Absent)
        .await
        .unwrap_err();
    assert_eq!(mock.count(&["ottla-probe"]), 0);
}

#[tokio::test]
async fn an_error_names_the_object_and_the_next_step_but_no_secret() {
    for settings in [S3, GCS, AZURE] {
        let echo = |request: &str| {
            format!("<Error><Code>AccessDenied</Code><Message>No.\n{request}</Message></Error>")
        };
        let mock = Mock::start(move |request| response(403, &echo(request)));
        let error = mock
            .bucket(settings)
            .put("t/a", "1".into())
            .await
            .unwrap_err();
        assert_eq!(
            (error.kind(), mock.count(&["s3cret"])),
            (ErrorKind::Denied, 1)
        );
        assert!(
            error.to_string().contains(&format!(
                "://b/t/a: {} answered 403 Forbidden: AccessDenied: No; check ",
                mock.url
            )),
            "{error}"
        );
        assert!(!format!("{error:?}").contains("s3cret"));
    }

    let mock = Mock::start(|_| response(400, "<Error><Region>eu-north-1</Region></Error>"));
    let error = mock
        .bucket(&format!("{S3} s3.region=us-east-1"))
        .check()
        .await
        .unwrap_err()
        .to_string();
    assert!(
        error.ends_with("set rsm.config.storage.s3.region to eu-north-1"),
        "{error}"
    );
}

#[tokio::test]
async fn a_body_has_a_checksum_and_a_length() {
    let sha256 = "x-amz-content-sha256: ba7816bf8f01cfea414140de5dae2223";
    let md5 = "content-md5: kAFQmDzST7DWlj99KOF/cg==";
    let legacy = format!("{S3} s3.legacy.md5.plugin.enabled=true");
    for (settings, checksum) in [
        (S3, sha256),
        (legacy.as_str(), md5),
        (GCS, md5),
        (AZURE, md5),
    ] {
        let mut first = Some(error_response(400, "BadDigest"));
        let mock = Mock::start(move |_| first.take().unwrap_or_else(|| response(200, "")));
        mock.bucket(settings).put("a", "abc".into()).await.unwrap();
        mock.bucket(settings).put("a", Bytes::new()).await.unwrap();
        assert_eq!(
            (mock.count(&[checksum]), mock.count(&["content-length: 0"])),
            (2, 1),
            "{settings}"
        );
    }
}

#[tokio::test]
async fn an_unresponsive_server_hits_either_timeout() {
    for key in ["s3.api.call.timeout", "s3.api.call.attempt.timeout"] {
        let bucket = Mock::start(|_| String::new()).bucket(&format!("{S3} {key}=50"));
        for error in [
            bucket.get("a", 1).await.unwrap_err(),
            bucket.put("a", vec![0; 1 << 16].into()).await.unwrap_err(),
        ] {
            assert!(
                error.to_string().contains("no response within 50 ms"),
                "{error}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_that_fails_or_is_dropped_is_aborted() {
    let mock = Mock::start(|request| match request {
        _ if request.starts_with("PUT /b/part?") => error_response(403, "AccessDenied"),
        _ if request.starts_with("POST /b/end?uploadId") => error_response(200, "InvalidPart"),
        _ => response(
            200,
            "<Result><UploadId>7</UploadId><Key>SlowDown</Key><ETag>1</ETag></Result>",
        ),
    });

    let bucket = mock.bucket(&format!(
        "{S3} s3.multipart.upload.part.size=5242880 s3.storage.class=STANDARD_IA"
    ));
    let data = Bytes::from(vec![0; (5 << 20) + 1]);
    for (key, fails) in [("part", true), ("end", true), ("SlowDown", false)] {
        let mut upload = bucket.upload(key);
        upload.write(data.clone()).await.unwrap();
        assert_eq!(upload.finish().await.is_err(), fails, "{key}");
        assert_eq!(
            mock.count(&[&format!("DELETE /b/{key}?uploadId=7")]),
            usize::from(fails),
            "{key}"
        );
    }

    bucket.upload("dropped").write(data).await.unwrap();
    wait_until("the upload is aborted", || {
        mock.count(&["DELETE /b/dropped?uploadId=7"]) == 1
    });
    assert_eq!(
        (
            mock.count(&["STANDARD_IA"]),
            mock.count(&["?uploads", "STANDARD_IA"])
        ),
        (4, 4)
    );
}

#[tokio::test]
async fn requests_go_through_a_socks_proxy_with_the_bucket_in_the_host() {
    let direct = Mock::start(|_| response(400, ""));
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let own = listener.local_addr().unwrap().port();
    let port = direct
        .url
        .rsplit(':')
        .next()
        .unwrap()
        .parse::<u16>()
        .unwrap();

    let proxy = std::thread::spawn(move || {
        let mut socket = listener.accept().unwrap().0;
        let target = [
            b"\x05\x01\x00\x03\x0bb.localhost".as_slice(),
            &port.to_be_bytes(),
        ]
        .concat();
        let steps: [(&[u8], &[u8]); 3] = [
            (&[5, 2, 0, 2], &[5, 2]),
            (b"\x01\x03ann\x02pw", &[1, 0]),
            (&target, &[5, 0, 0, 1, 0, 0, 0, 0, 0, 0]),
        ];

        for (expected, answer) in steps {
            let mut found = vec![0; expected.len()];
            socket.read_exact(&mut found).unwrap();
            assert_eq!(found, expected);
            socket.write_all(answer).unwrap();
        }

        assert!(
            read_request(&socket)
                .unwrap()
                .starts_with("GET /?list-type=2")
        );

        socket
            .write_all(response(200, EMPTY_LIST).as_bytes())
            .unwrap();
    });

    let store =
        format!("{S3} s3.endpoint.url=http://localhost:{port} s3.path.style.access.enabled=false");
    direct
        .bucket(&format!(
            "{store} proxy.host=127.0.0.1 proxy.port={own} proxy.username=ann proxy.password=pw"
        ))
        .list("")
        .await
        .unwrap();
    proxy.join().unwrap();
}
