//! Looks up the number of a large object.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use super::pooler::Backend;
use super::{Database, SourceError, SourceOptions};
use crate::model::LargeObjects;

/// Every role can see the numbers.
const QUERY: &str = "SELECT EXISTS (SELECT FROM pg_catalog.pg_largeobject_metadata WHERE oid = $1)";
/// The watchdog cannot see a session behind a pooler.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

#[async_trait]
impl LargeObjects for SourceOptions {
    async fn contains(&self, number: u32) -> Result<bool, String> {
        let result = look_up(self, number).await;
        result.map_err(|error| error.to_string())
    }

    fn to_shared(&self) -> Arc<dyn LargeObjects> {
        Arc::new(self.clone())
    }
}

async fn look_up(options: &SourceOptions, number: u32) -> Result<bool, SourceError> {
    // The session holds nothing, so any pooler will do.
    let database = Database::connect_with(options, Backend::AnyWithLeases).await?;
    database.set_response_timeout(Some(RESPONSE_TIMEOUT));
    let row = database
        .query_one("looking for a large object", QUERY, &[&number])
        .await?;
    Ok(row.get(0))
}
