//! What the commands need from Cosmos DB.

use async_trait::async_trait;

use super::polled::PolledDatabase;
use super::teardown::{Inventory, Removal, TeardownRequest};
use super::{CommandError, Output, SetupRequest};
use crate::config::{CosmosSettings, PollConfig};
use crate::model::TableName;
use crate::source::cosmos::{Database, FoundLease, LEASE_DURATION};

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
                .find_leases()
                .await
        };
        for lease in Box::pin(list).await.map_err(CommandError::failed)? {
            add_lease(lease, inventory);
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

fn add_lease(lease: FoundLease, inventory: &mut Inventory) {
    match lease {
        FoundLease::Free(lease) => {
            let what = format!("lease document {}", lease.id());
            inventory.remove(Removal::new(what, Box::pin(lease.delete())));
        }
        FoundLease::Held { id } => {
            let what = format!("lease document {id}");
            inventory.add_use(format!(
                "{what} has a holder; if that instance was killed, run this again once the lease has \
                 expired, which takes {} seconds",
                LEASE_DURATION.as_secs()
            ));
            inventory.keep(what, "its holder may still be running", None);
        }
    }
}
