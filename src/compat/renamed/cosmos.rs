//! Former method names in `source::cosmos`.

use crate::source::cosmos::{
    Account, BacklogStats, CosmosError, Database, Lease, Outbox, RowReader, SpellingCheck,
};
use crate::source::postgres::RowSelection;

impl Account {
    #[deprecated = "renamed to `MAX_CONCURRENT_REQUESTS`"]
    #[doc(hidden)]
    pub const MOST_AT_ONCE: usize = Self::MAX_CONCURRENT_REQUESTS;
}

impl Database {
    alias!(async fn cost_of_a_look => poll_cost(self: &Self) -> Result<f64, CosmosError>);
    alias!(async fn sorts => check_sorting(self: &Self) -> Result<(), CosmosError>);
    alias!(async fn spelling => check_spelling(self: &Self) -> Result<SpellingCheck, CosmosError>);
    alias!(async fn start_again => restart(self: &Self));
}

impl Lease {
    alias!(async fn give_back => release(self: &mut Self) -> Result<(), CosmosError>);
    alias!(async fn hold => try_acquire(self: &mut Self) -> Result<bool, CosmosError>);
}

impl Outbox {
    alias!(async fn cost_of_a_look => poll_cost(self: &Self) -> Result<f64, CosmosError>);
    alias!(async fn sorts => check_sorting(self: &Self) -> Result<(), CosmosError>);
    alias!(async fn start_again => restart(self: &Self));
    alias!(async fn waiting => backlog(self: &Self) -> Result<BacklogStats, CosmosError>);
}

impl RowReader {
    alias!(async fn each => for_each(self: &Self, columns: &[&str], selection: &RowSelection, callback: &mut (dyn FnMut(Vec<Option<String>>) + Send)) -> Result<(), CosmosError>);
}
