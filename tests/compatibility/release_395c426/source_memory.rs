//! What 395c426 added to `outboxd::source::memory`. Never edit this file.

use outboxd::model::TableSelection;
use outboxd::source::memory::{InjectedFault, MemorySource};
use outboxd::source::poll::PollSource;

enumeration!(InjectedFault { Disconnect, Update { id: String, payload: String } });
implements!(InjectedFault: Send + Sync);

implements!(MemorySource: Clone + PollSource + Send + Sync);
function!(MemorySource::new(tables: TableSelection) -> MemorySource);
function!(MemorySource::insert(this: &MemorySource, id: &str, route: &str, key: &str, payload: &str));
function!(MemorySource::update(this: &MemorySource, id: &str, payload: &str));
function!(MemorySource::inject(this: &MemorySource, fault: InjectedFault));
function!(MemorySource::payloads_read(this: &MemorySource) -> Vec<String>);
function!(MemorySource::ids_marked(this: &MemorySource) -> Vec<String>);
async_fn!(MemorySource::wait_for_marks(this: &MemorySource, count: usize));
