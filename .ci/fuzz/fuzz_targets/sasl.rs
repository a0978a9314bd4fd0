//! Fuzzes the client and server of each SASL mechanism: the input replaces part of one message.
#![no_main]

use std::sync::LazyLock;
use std::task::{Context, Poll, Waker};

use libfuzzer_sys::fuzz_target;
use ottla_security::sasl::{SaslClient, SaslServer, ScramUser, Step, TokenUser, Users};
use ottla_security::settings::Settings;
use ottla_wire::common::scram::{Mechanism, Verifiers};

struct Node {
    server: SaslServer,
    clients: Vec<SaslClient>,
    user: ScramUser,
}

impl Users for Node {
    fn scram(&self, _: Mechanism, user: &str) -> Option<ScramUser> {
        (user == "u").then(|| self.user.clone())
    }

    fn token(&self, _: &str) -> Option<TokenUser> {
        None
    }
}

static NODE: LazyLock<Node> = LazyLock::new(|| {
    let prefixed = [
        (
            "plain.sasl.jaas.config",
            "plain.PlainLoginModule required username=u password=p user_u=p;",
        ),
        (
            "scram-sha-256.sasl.jaas.config",
            "scram.ScramLoginModule required username=u password=p;",
        ),
        (
            "oauthbearer.sasl.jaas.config",
            "oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=u;",
        ),
        (
            "oauthbearer.sasl.server.callback.handler.class",
            "oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler",
        ),
    ]
    .map(|(key, class)| {
        (
            format!("listener.name.x.{key}"),
            format!("org.apache.kafka.common.security.{class}"),
        )
    });
    let enabled = (
        "sasl.enabled.mechanisms".to_owned(),
        "PLAIN,SCRAM-SHA-256,OAUTHBEARER".to_owned(),
    );
    let settings = Settings::from_iter(prefixed.into_iter().chain([enabled])).of_listener("x");
    let server = ready(SaslServer::new(&settings, "x")).unwrap();
    let clients = server
        .mechanisms()
        .iter()
        .map(|mechanism| SaslClient::of_node(&settings, "x", mechanism).unwrap())
        .collect();
    let keys = Verifiers::of_salted_password(
        Mechanism::ScramSha256,
        &Mechanism::ScramSha256.salted_password("p", b"s", 4096),
    );
    let user = ScramUser {
        salt: "s".into(),
        stored_key: keys.stored_key.into(),
        server_key: keys.server_key.into(),
        iterations: 4096,
    };
    Node {
        server,
        clients,
        user,
    }
});

/// Resolves a future immediately. None is ever pending, because no token issuer is configured.
fn ready<T>(future: impl Future<Output = T>) -> T {
    let Poll::Ready(value) = std::pin::pin!(future).poll(&mut Context::from_waker(Waker::noop()))
    else {
        unreachable!()
    };
    value
}

fuzz_target!(|data: &[u8]| {
    let &[mechanism, changed, at, len, ref bytes @ ..] = data else {
        return;
    };
    let mut numbers = 0..;
    let mut carry = |mut message: Vec<u8>| {
        if numbers.next() == Some(changed % 4) {
            let at = message.len().min(at.into());
            message.splice(
                at..message.len().min(at + usize::from(len)),
                bytes.iter().copied(),
            );
        }
        message
    };
    let client = &NODE.clients[usize::from(mechanism) % NODE.clients.len()];
    let mut server = NODE.server.begin(client.mechanism()).unwrap();
    let (mut client, first) = ready(client.begin(0)).unwrap();
    let mut next = Some(first);
    while let Some(message) = next.take() {
        match server.step(&carry(message), &*NODE, 0) {
            Step::Challenge(reply) | Step::Done { reply, .. } => {
                next = client.step(&carry(reply)).unwrap_or(None)
            }
            Step::Refused(refusal) => assert!(!refusal.reason.contains(char::is_control)),
        }
    }
});
