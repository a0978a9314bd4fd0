use ottla_wire::common::clock::ManualClock;
use tempfile::NamedTempFile;
use tokio::io::AsyncWriteExt;

use super::*;
use crate::TestKdc;
use crate::error::assert_contains;

const HOUR: i64 = 3_600_000;

/// A test KDC that issues ten-hour tickets, with a mock clock.
struct Fixture {
    kdc: TestKdc,
    clock: Arc<ManualClock>,
    file: NamedTempFile,
}

impl Fixture {
    fn new() -> Fixture {
        let kdc = TestKdc::start("A");
        let clock = Arc::new(ManualClock::new(1000 * HOUR));
        kdc.realm().clock = clock.clone();
        kdc.add("ann", "p");
        kdc.add("kafka/b1", "q");
        Fixture {
            kdc,
            clock,
            file: NamedTempFile::new().unwrap(),
        }
    }

    fn login(&self, sources: Vec<Source>) -> Login {
        Login::with_clock(
            Arc::new(Config::parse(&self.kdc.krb5_conf()).unwrap()),
            sources,
            RefreshPolicy::default(),
            self.clock.clone(),
        )
    }

    fn password(&self, password: &str) -> Source {
        Source::Password {
            principal: self.kdc.principal("ann"),
            password: password.to_owned(),
        }
    }

    fn cache(&self) -> Source {
        Source::Cache {
            name: Some(self.file.path().display().to_string()),
            principal: None,
        }
    }

    fn kinit(&self, name: &str) {
        std::fs::write(&self.file, self.kdc.ticket_cache(name, 36_000)).unwrap();
    }

    fn requests(&self) -> usize {
        std::mem::take(&mut self.kdc.realm().requests)
    }
}

async fn ticket(login: &Login) -> Result<Credential, Error> {
    login.service_ticket("kafka", "B1.").await
}

#[tokio::test]
async fn many_connections_share_one_ticket_until_most_of_its_life_is_over() {
    let site = Fixture::new();
    let login = site.login(vec![site.password("p")]);
    let (one, other) = tokio::join!(ticket(&login), ticket(&login));
    assert_eq!(
        (one.unwrap().ticket, site.requests()),
        (other.unwrap().ticket, 3)
    );
    site.clock.advance(7 * HOUR);
    let old = ticket(&login).await.unwrap();
    assert_eq!(site.requests(), 0);
    site.clock.advance(2 * HOUR);
    let new = ticket(&login).await.unwrap();
    assert_eq!(
        (new.times.end - old.times.end, site.requests()),
        (9 * 3600, 3)
    );
    login.forget(&new);
    ticket(&login).await.unwrap();
    assert_eq!(site.requests(), 1);
}

#[tokio::test]
async fn ticket_is_used_until_expiry_if_refresh_fails() {
    let site = Fixture::new();
    let login = site.login(vec![site.password("p")]);
    let old = ticket(&login).await.unwrap();
    site.kdc.realm().accounts.clear();
    site.clock.advance(9 * HOUR);
    assert_eq!(ticket(&login).await.unwrap().ticket, old.ticket);
    site.requests();
    assert_eq!(
        (ticket(&login).await.unwrap().ticket, site.requests()),
        (old.ticket, 0)
    );
    site.clock.advance(HOUR);
    assert_contains(
        ticket(&login).await.unwrap_err(),
        "does not know the principal",
    );
}

#[tokio::test]
async fn wrong_password_is_retried_once_per_minute() {
    let site = Fixture::new();
    let login = site.login(vec![site.cache(), site.password("hunter2")]);
    for (pause_ms, requests) in [(0, 2), (30_000, 0), (30_000, 2)] {
        site.clock.advance(pause_ms);
        let error = ticket(&login).await.unwrap_err();
        assert_contains(
            &error,
            "the password of ann@A is wrong; check it with kinit (tried before: cannot read the \
             ticket cache",
        );
        assert_eq!(site.requests(), requests);
        assert!(!format!("{error:?}{login:?}").contains("hunter2"));
    }
    site.kinit("ann");
    ticket(&login).await.unwrap();
}

#[tokio::test]
async fn a_new_keytab_and_a_new_key_of_the_kdc_need_no_restart() {
    let site = Fixture::new();
    std::fs::write(&site.file, site.kdc.keytab(&["ann"])).unwrap();
    let keytab = Keytab::open(site.file.path().to_str().unwrap()).unwrap();
    let login = site.login(vec![Source::Keytab {
        principal: site.kdc.add("ann", "new"),
        keytab,
    }]);
    assert_contains(
        login.principal().await.unwrap_err(),
        "another key for ann@A than version 1 in the keytab",
    );
    std::fs::write(&site.file, site.kdc.keytab(&["ann"])).unwrap();
    site.clock.advance(60_000);
    login.principal().await.unwrap();
    site.kdc.add("krbtgt/A", "new");
    ticket(&login).await.unwrap();
}

#[tokio::test]
async fn a_cached_ticket_that_the_kdc_refuses_gives_way_to_the_next_source() {
    let site = Fixture::new();
    site.kinit("ann");
    site.kdc.add("krbtgt/A", "new");
    assert_contains(
        ticket(&site.login(vec![site.cache()])).await.unwrap_err(),
        "no longer accepts the ticket of ann@A (error 31); run kinit",
    );
    ticket(&site.login(vec![site.cache(), site.password("p")]))
        .await
        .unwrap();
}

#[tokio::test]
async fn expired_cache_needs_kinit_and_tickets_do_not_leak_between_users() {
    let site = Fixture::new();
    let login = site.login(vec![site.cache()]);
    site.kinit("ann");
    ticket(&login).await.unwrap();
    site.clock.advance(10 * HOUR);
    assert_contains(
        ticket(&login).await.unwrap_err(),
        "expired at 1970-02-12T02:00:00Z; run kinit",
    );

    site.kinit("ann");
    site.clock.advance(7 * HOUR);
    ticket(&login).await.unwrap();
    site.kinit("bob");
    site.clock.advance(2 * HOUR);
    assert_eq!(
        [
            login.principal().await.unwrap(),
            ticket(&login).await.unwrap().client
        ]
        .map(|name| name.to_string()),
        ["bob@A"; 2]
    );
}

#[tokio::test]
async fn an_idle_login_renews_its_ticket_and_leaves_the_cache_alone() {
    let site = Fixture::new();
    let login = site.login(vec![site.cache()]);
    site.kinit("ann");
    let before = std::fs::read(&site.file).unwrap();
    login.principal().await.unwrap();

    // The renewal task does not run until this task yields.
    site.clock.advance(9 * HOUR);

    let renewed = async {
        while login.state().tickets[&TicketKind::Granting]
            .ticket
            .times
            .end
            * 1000
            < 1019 * HOUR
        {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };

    tokio::time::timeout(Duration::from_secs(60), renewed)
        .await
        .unwrap();
    site.clock.advance(2 * HOUR);
    ticket(&login).await.unwrap();
    assert_eq!(std::fs::read(&site.file).unwrap(), before);
}

#[tokio::test]
async fn kcm_request_does_not_block_other_tasks() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("kcm");
    let listener = tokio::net::UnixListener::bind(&socket).unwrap();

    // The daemon shares the runtime's only thread, and answers that it has no cache.
    let _daemon = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        stream
            .write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 1])
            .await
            .unwrap();
        stream
    });

    let config =
        Config::parse(&format!("[libdefaults]\nkcm_socket = {}", socket.display())).unwrap();
    let source = Source::Cache {
        name: Some("KCM:".to_owned()),
        principal: None,
    };
    let login = Login::new(Arc::new(config), vec![source], RefreshPolicy::default());
    assert_contains(
        login.principal().await.unwrap_err(),
        "there is no Kerberos ticket in KCM:",
    );
}
