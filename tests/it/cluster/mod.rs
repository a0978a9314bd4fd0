//! Tests of three-node clusters, using real processes on loopback.

mod absences;
mod balancer;
mod concurrent_service;
mod coordinators;
mod copy;
mod damage;
mod event_log;
mod failover;
mod flush;
mod health;
mod hung_disks;
mod init;
#[cfg(target_os = "linux")]
mod install;
mod lost_disks;
mod moves;
mod placement;
mod power_cuts;
mod probes;
mod quarantine;
mod rebalance;
mod routine;
mod second_process;
mod secured;
mod service;
mod start;
mod tokens;
mod voters;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use ottla_client_core::admin::NewTopic;
use ottla_client_core::config::{ClientConfig, ClientKind};
use ottla_client_core::{Producer, ProducerRecord};
use serde_json::Value;
use test_support::broker::{Broker, command};
use test_support::ports::free_address;

async fn send(producer: &Producer, topic: &str, partition: i32, text: &str) {
    let record = ProducerRecord {
        topic,
        partition: Some(partition),
        value: Some(text.as_bytes()),
        ..Default::default()
    };
    producer
        .send(record)
        .await
        .expect("accepted")
        .wait()
        .await
        .expect("delivered");
}
