//! Adds and removes voters of the controllers' quorum. Source: `KafkaAdminClient.addRaftVoter`,
//! `removeRaftVoter`; KIP-853.

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::add_raft_voter_request::Listener;
use ottla_wire::protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};

use super::{Admin, QuorumListener};
use crate::error::{ApiError, ClientError};

impl Admin {
    /// Adds a controller to the voters. It must already follow the quorum as an observer.
    pub async fn add_raft_voter(
        &self,
        voter_id: i32,
        directory_id: Uuid,
        listeners: &[QuorumListener],
    ) -> Result<(), ClientError> {
        let call = &self.call();
        let build = |_, timeout_ms| {
            let listeners = listeners.iter().map(|listener| Listener {
                name: listener.name.clone(),
                host: listener.host.clone(),
                port: listener.port,
                ..Default::default()
            });

            Ok(AddRaftVoterRequest {
                cluster_id: None,
                timeout_ms,
                voter_id,
                voter_directory_id: directory_id,
                listeners: listeners.collect(),
                ..Default::default()
            })
        };

        let code = |response: &AddRaftVoterResponse| ErrorCode::from_code(response.error_code);
        let response = call.call_controller("addRaftVoter", build, code).await?;
        ApiError::check(response.error_code, response.error_message)
    }

    /// Removes a controller from the voters.
    pub async fn remove_raft_voter(
        &self,
        voter_id: i32,
        directory_id: Uuid,
    ) -> Result<(), ClientError> {
        let call = &self.call();
        let build = |_, _| {
            Ok(RemoveRaftVoterRequest {
                cluster_id: None,
                voter_id,
                voter_directory_id: directory_id,
                ..Default::default()
            })
        };
        let code = |response: &RemoveRaftVoterResponse| ErrorCode::from_code(response.error_code);
        let response = call.call_controller("removeRaftVoter", build, code).await?;
        ApiError::check(response.error_code, response.error_message)
    }
}
