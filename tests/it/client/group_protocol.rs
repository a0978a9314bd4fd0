//! Tests of classic group members that are not consumers, such as Connect workers.

use std::time::Duration;

use bytes::Bytes;
use ottla_client_core::config::{ClientConfig, ClientKind};
use ottla_client_core::{
    Admin, BoxFuture, ClientError, Cluster, Group, GroupProtocol, GroupSettings, JoinInterruption,
};
use ottla_wire::protocol::messages::JoinGroupResponse;
use test_support::broker::Broker;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::timeout;

use super::consumer::LONG_TIMEOUT;

const TASKS: [&str; 3] = ["t0", "t1", "t2"];

/// A member whose metadata is its name. As leader it assigns the tasks in name order.
struct Worker {
    name: &'static str,
    protocols: &'static [&'static str],
    events: mpsc::UnboundedSender<String>,
    wake: Notify,
}

impl Worker {
    fn tell(&self, event: String) {
        self.events.send(event).expect("the test listens");
    }
}

impl GroupProtocol for Worker {
    fn protocol_type(&self) -> &'static str {
        "workers"
    }

    fn metadata(&self, _: &Group) -> Result<Vec<(String, Bytes)>, ClientError> {
        Ok(self
            .protocols
            .iter()
            .map(|protocol| ((*protocol).to_owned(), Bytes::from(self.name)))
            .collect())
    }

    fn on_leader_elected<'a>(
        &'a mut self,
        _: &'a mut Group,
        response: &'a JoinGroupResponse,
    ) -> BoxFuture<'a, Result<Vec<(String, Bytes)>, JoinInterruption>> {
        let mut members = response.members.clone();
        members.sort_by(|a, b| a.metadata.cmp(&b.metadata));
        let mut assignments = Vec::new();
        for (index, member) in members.iter().enumerate() {
            let tasks: Vec<&str> = TASKS
                .into_iter()
                .skip(index)
                .step_by(members.len())
                .collect();
            assignments.push((
                member.member_id.clone(),
                Bytes::from(format!("{} from {}", tasks.join(" "), self.name)),
            ));
        }
        Box::pin(async { Ok(assignments) })
    }

    fn on_join_complete<'a>(
        &'a mut self,
        group: &'a mut Group,
        protocol_name: &'a str,
        assignment: Bytes,
    ) -> BoxFuture<'a, Result<(), JoinInterruption>> {
        self.tell(format!(
            "generation {} with {protocol_name}: {}",
            group.generation(),
            String::from_utf8_lossy(&assignment)
        ));
        Box::pin(async { Ok(()) })
    }

    fn wake(&self) -> &Notify {
        &self.wake
    }

    fn on_lost(&mut self) {
        self.tell("lost".to_owned());
    }

    fn on_error(&mut self, error: ClientError) {
        self.tell(error.to_string());
    }
}

/// A worker on its own task, which leaves the group when this is dropped.
struct RunningWorker {
    events: mpsc::UnboundedReceiver<String>,
    _stop: oneshot::Sender<()>,
}

impl RunningWorker {
    async fn start(
        broker: &Broker,
        name: &'static str,
        protocols: &'static [&'static str],
    ) -> RunningWorker {
        // Use a session timeout beyond the test's timeout, so only LeaveGroup can remove a member.
        let settings = GroupSettings::new(
            "g".to_owned(),
            Duration::from_millis(20),
            10 * LONG_TIMEOUT,
            10 * LONG_TIMEOUT,
        );
        let mut group = Group::new(connect(broker).await, settings);
        let (told, events) = mpsc::unbounded_channel();
        let (stop, stopped) = oneshot::channel();

        tokio::spawn(async move {
            let mut worker = Worker {
                name,
                protocols,
                events: told,
                wake: Notify::new(),
            };
            tokio::select! {
                biased;
                _ = stopped => {}
                () = group.work(&mut worker) => {}
            }
            group.leave("the worker stops").await;
        });

        RunningWorker {
            events,
            _stop: stop,
        }
    }

    async fn next(&mut self) -> String {
        timeout(LONG_TIMEOUT, self.events.recv())
            .await
            .expect("an event")
            .expect("the worker runs")
    }
}

async fn connect(broker: &Broker) -> Cluster {
    let config = ClientConfig::builder(ClientKind::Admin)
        .flag("bootstrap.servers", broker.address.to_string());
    Cluster::connect(&config.build().expect("valid"), "worker")
        .await
        .expect("connects")
}

#[tokio::test]
async fn members_of_another_protocol_type_get_their_leaders_assignments_and_rebalance_when_one_leaves()
 {
    let broker = Broker::start_with(&[
        "--ephemeral",
        "--override",
        "group.initial.rebalance.delay.ms=0",
    ]);
    let mut first = RunningWorker::start(&broker, "b", &["new", "old"]).await;
    assert_eq!(first.next().await, "generation 1 with new: t0 t1 t2 from b");

    let mut second = RunningWorker::start(&broker, "a", &["old"]).await;
    assert_eq!(second.next().await, "generation 2 with old: t0 t2 from b");
    assert_eq!(first.next().await, "generation 2 with old: t1 from b");
    let described = Admin::new(connect(&broker).await)
        .describe_classic_groups(&["g".to_owned()])
        .await;
    let group = described["g"].as_ref().expect("described");
    assert_eq!(
        (group.protocol.as_str(), group.members.len()),
        ("workers", 2)
    );

    drop(first);
    assert_eq!(
        second.next().await,
        "generation 3 with old: t0 t1 t2 from a"
    );
}
