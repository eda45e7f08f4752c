//! What the commands need from Cosmos DB.

use async_trait::async_trait;

use super::polled::PolledDatabase;
use super::teardown::{Inventory, Removal, TeardownRequest};
use super::{CommandError, Output, SetupRequest};
use crate::config::{CosmosSettings, PollConfig};
use crate::model::TableName;
use crate::source::cosmos::Database;

#[async_trait(?Send)]
impl PolledDatabase for CosmosSettings {
    fn is_metered(&self) -> bool {
        true
    }

    async fn add_objects(
        &self,
        _: &[TableName],
        request: &TeardownRequest,
        inventory: &mut Inventory,
    ) -> Result<(), CommandError> {
        request.refuse_login()?;
        let list = async {
            Database::open(self.source.clone())
                .await?
                .free_leases()
                .await
        };
        for lease in Box::pin(list).await.map_err(CommandError::failed)? {
            let what = format!("lease document {}", lease.id());
            inventory.remove(Removal::new(what, Box::pin(lease.delete())));
        }
        Ok(())
    }

    async fn set_up(
        &self,
        _: PollConfig<'_>,
        _: &SetupRequest,
        _: &dyn Output,
    ) -> Result<(), CommandError> {
        Err(CommandError::usage(
            "Cosmos DB requires no SQL setup; run `outboxd check` to verify the container's configuration",
        ))
    }
}
