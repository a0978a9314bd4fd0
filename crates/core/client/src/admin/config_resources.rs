//! Lists the resources that have configs. Source: `KafkaAdminClient.listConfigResources`; KIP-714,
//! KIP-1142.

use ottla_wire::protocol::messages::ListConfigResourcesRequest;

use super::{Admin, ConfigResource, ConfigResourceType};
use crate::error::{ApiError, ClientError};

/// The first version with resource types. Older ones list only client metrics subscriptions.
const MIN_VERSION_WITH_TYPES: i16 = 1;

impl Admin {
    /// Returns the resources of one type. Groups and client metrics subscriptions are listed only
    /// if they have a config.
    pub async fn list_config_resources(
        &self,
        type_: ConfigResourceType,
    ) -> Result<Vec<ConfigResource>, ClientError> {
        let call = &self.call();
        let response = call
            .run_with_retries("listConfigResources", || async {
                let connection = call.cluster.any_connection().await?;
                let version = connection.version_of::<ListConfigResourcesRequest>()?;
                // Older versions have no filter, and list only client metrics.
                let is_type_implied =
                    version < MIN_VERSION_WITH_TYPES && type_ == ConfigResourceType::ClientMetrics;
                let resource_types = if is_type_implied {
                    Vec::new()
                } else {
                    vec![type_ as i8]
                };
                let request = ListConfigResourcesRequest {
                    resource_types,
                    ..Default::default()
                };
                let response = connection.send_at(&request, version).await?;
                ApiError::check(response.error_code, None)?;
                Ok(response)
            })
            .await?;

        let resources = response.config_resources.into_iter();
        Ok(resources
            .map(|resource| {
                ConfigResource::new(
                    ConfigResourceType::from_code(resource.resource_type),
                    resource.resource_name,
                )
            })
            .collect())
    }
}
