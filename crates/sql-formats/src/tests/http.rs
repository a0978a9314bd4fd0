//! The registry over HTTP, against a server with prepared answers.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

use ottla_schema::SchemaType;

use crate::{HttpRegistry, RegistryError, SchemaRegistry, SchemaText};

/// Checks a schema with a registry that gives each request the next of `answers`.
fn check(answers: &[(u16, &'static str)]) -> Result<(), RegistryError> {
    let (listener, answers) = (TcpListener::bind("127.0.0.1:0").unwrap(), answers.to_vec());
    let registry = HttpRegistry::from_url(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
    std::thread::spawn(move || {
        for (status, body) in answers {
            let mut stream = BufReader::new(listener.accept().unwrap().0);
            let head: Vec<_> =
                stream.by_ref().lines().map(|line| line.unwrap().to_lowercase()).take_while(|line| !line.is_empty()).collect();
            let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            stream.read_exact(&mut vec![0; length.unwrap_or(0)]).unwrap();
            write!(stream.get_mut(), "HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
        }
    });
    registry.check("t-value", &SchemaText { schema_type: SchemaType::Avro, text: r#""int""#.into(), references: Vec::new() })
}

#[test]
fn a_check_refuses_an_incompatible_schema_unless_the_subject_has_it() {
    let incompatible = (200, r#"{"is_compatible": false, "messages": ["TYPE_MISMATCH"]}"#);
    assert_eq!(check(&[(200, r#"{"is_compatible": true}"#)]), Ok(()));
    assert_eq!(check(&[incompatible, (200, r#"{"subject": "t-value", "id": 1, "version": 1, "schema": "\"int\""}"#)]), Ok(()));
    let refusal = check(&[incompatible, (404, r#"{"error_code": 40403, "message": "Schema not found"}"#)]);
    assert!(matches!(&refusal, Err(RegistryError::Refused(reason)) if reason.contains("TYPE_MISMATCH")), "{refusal:?}");
}
