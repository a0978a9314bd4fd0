//! One of the two brokers, with its connections, its variables and the versions that it serves.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use bytes::Bytes;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::codec::{Message, Reader, Writer};
use ottla_wire::protocol::frame;
use ottla_wire::protocol::messages::RequestHeader;
use serde_json::{Value, json};

use crate::compare::BrokerNormalizer;
use crate::message::Messages;
use crate::scenario;

/// The response timeout, long enough that only a hung broker hits it.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct BrokerUnderTest<'a> {
    messages: &'a Messages,
    port: u16,
    needs_login: bool,
    connections: BTreeMap<String, Connection>,
    pub(crate) variables: BTreeMap<String, Value>,
    pub(crate) names: BrokerNormalizer,
    /// The lowest and the highest version of each API key, from ApiVersions.
    pub(crate) served: BTreeMap<i16, (i16, i16)>,
}

struct Connection {
    stream: TcpStream,
    /// The API and the version of the request that has no response yet.
    waiting: Option<(ApiKey, i16)>,
}

impl<'a> BrokerUnderTest<'a> {
    /// Connects to a broker on this host. `place` has the form `PORT=DIRECTORY`.
    pub(crate) fn new(
        messages: &'a Messages,
        place: &str,
        needs_login: bool,
    ) -> Result<BrokerUnderTest<'a>, String> {
        let (port, directory) = place.split_once('=').ok_or("PORT=DIRECTORY is wanted")?;
        let port = port.parse().map_err(|_| format!("not a port: {port}"))?;
        let mut side = BrokerUnderTest {
            messages,
            port,
            needs_login,
            connections: BTreeMap::new(),
            variables: BTreeMap::new(),
            names: BrokerNormalizer::new(port, directory),
            served: BTreeMap::new(),
        };

        let answer = side.ask("main", "ApiVersions", 0, &json!({}))?;
        for api in answer["apiKeys"].as_array().ok_or("no API versions")? {
            let number = |name: &str| api[name].as_i64().unwrap_or(-1) as i16;
            side.served.insert(
                number("apiKey"),
                (number("minVersion"), number("maxVersion")),
            );
        }

        Ok(side)
    }

    fn ask(
        &mut self,
        connection: &str,
        api: &str,
        version: i16,
        body: &Value,
    ) -> Result<Value, String> {
        self.send(connection, api, version, body)?;
        self.receive(connection)
    }

    /// Logs in as USER on a connection named `USER@…`, and as `admin` on all others.
    fn log_in(&mut self, connection: &str) -> Result<(), String> {
        let user = connection.split_once('@').map_or("admin", |(user, _)| user);
        self.ask(
            connection,
            "SaslHandshake",
            1,
            &json!({"mechanism": "PLAIN"}),
        )?;

        let answer = self.ask(
            connection,
            "SaslAuthenticate",
            2,
            &json!({"authBytes": format!("\0{user}\0{user}-secret")}),
        )?;

        if answer["errorCode"] == 0 {
            Ok(())
        } else {
            Err(format!(
                "{user} cannot log in on port {}: {answer}",
                self.port
            ))
        }
    }

    /// Substitutes this broker's variables into a request and sends it.
    pub(crate) fn send(
        &mut self,
        connection: &str,
        api: &str,
        version: i16,
        body: &Value,
    ) -> Result<(), String> {
        let key = api_key(api).ok_or_else(|| format!("no API {api}"))?;
        self.variables.insert("version".to_owned(), json!(version));
        let body = scenario::substitute(body, &self.variables)?;
        let body = self
            .messages
            .encode(&format!("{api}Request"), version, &body)?;
        let header = RequestHeader {
            request_api_key: key.code(),
            request_api_version: version,
            correlation_id: 7,
            client_id: Some("differential".to_owned()),
            ..RequestHeader::default()
        };

        let mut writer = Writer::new();
        header
            .encode(&mut writer, key.request_header_version(version))
            .map_err(|error| error.to_string())?;
        writer.raw(&body);

        let frame = writer.into_bytes();
        if !self.connections.contains_key(connection) {
            let stream = TcpStream::connect(("localhost", self.port))
                .map_err(|error| format!("port {}: {error}", self.port))?;
            stream
                .set_read_timeout(Some(RESPONSE_TIMEOUT))
                .and_then(|()| stream.set_nodelay(true))
                .map_err(|error| error.to_string())?;
            self.connections.insert(
                connection.to_owned(),
                Connection {
                    stream,
                    waiting: None,
                },
            );

            if self.needs_login {
                self.log_in(connection)?;
            }
        }

        let Some(open) = self.connections.get_mut(connection) else {
            return Err(format!("no connection {connection}"));
        };
        if open.waiting.is_some() {
            return Err(format!(
                "a response is still pending on connection {connection}"
            ));
        }

        open.waiting = Some((key, version));
        let mut whole = (frame.len() as u32).to_be_bytes().to_vec();
        whole.extend_from_slice(&frame);

        // If the broker has closed the connection, reading the response reports it.
        let _ = open.stream.write_all(&whole);
        Ok(())
    }

    /// Returns the last request's response. A disconnect or timeout is a result too.
    pub(crate) fn receive(&mut self, connection: &str) -> Result<Value, String> {
        let open = self
            .connections
            .get_mut(connection)
            .ok_or_else(|| format!("no connection {connection}"))?;
        let (key, version) = open
            .waiting
            .take()
            .ok_or_else(|| format!("nothing was sent on connection {connection}"))?;

        let frame = match read_frame(&mut open.stream) {
            Ok(frame) => frame,
            Err(error) => {
                self.connections.remove(connection);
                let silence = matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut);
                return Ok(json!({"connection": if silence { "silent" } else { "closed" }}));
            }
        };

        let mut reader = Reader::new(frame);
        frame::decode_response_header(&mut reader, key, version)
            .map_err(|error| error.to_string())?;
        let name = format!("{}Response", key.name());
        let body = reader.into_rest();

        // A broker responds to an unsupported ApiVersions version in version 0.
        let known = self.messages.message(&name)?.versions;
        let version = if key == ApiKey::ApiVersions && version > known.max {
            0
        } else {
            version
        };
        self.messages
            .decode(&name, version, body)
            .map_err(|error| format!("{name} version {version} of port {}: {error}", self.port))
    }

    /// Records that the last request has no response.
    pub(crate) fn no_answer(&mut self, connection: &str) {
        if let Some(open) = self.connections.get_mut(connection) {
            open.waiting = None;
        }
    }

    pub(crate) fn close(&mut self, connection: &str) {
        self.connections.remove(connection);
    }
}

pub(crate) fn api_key(name: &str) -> Option<ApiKey> {
    ApiKey::all().find(|key| key.name() == name)
}

fn read_frame(stream: &mut TcpStream) -> std::io::Result<Bytes> {
    let mut len = [0; 4];
    stream.read_exact(&mut len)?;
    let mut frame = vec![0; u32::from_be_bytes(len) as usize];
    stream.read_exact(&mut frame)?;
    Ok(frame.into())
}
