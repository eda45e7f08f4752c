//! The kinds of fault.

use std::time::Duration;

macro_rules! faults {
    ($($(#[$doc:meta])* $name:ident: $kind:ident,)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum Fault {
            $($(#[$doc])* $name,)*
        }

        impl Fault {
            pub(super) const ALL: &[Self] = &[$(Self::$name,)*];

            pub(super) const fn kind(self) -> Kind {
                match self {
                    $(Self::$name => Kind::$kind,)*
                }
            }
        }
    };
}

/// What a script makes happen each time the database comes to an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadFault {
    /// The connection breaks, and the client notices a second later.
    Disconnect,
    /// A walsender is too busy to respond, and is slow to notice that its client has left.
    Silence(Duration),
}

/// The way in which a fault comes about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// It hits a share of the requests.
    Request,
    /// It is injected at a planned time.
    Incident,
    /// The application causes it.
    Workload,
    /// It follows from other faults.
    Consequence,
}

faults! {
    /// A request never reaches the broker.
    LostRequest: Request,
    /// A request reaches the broker after the client has given up on it.
    DelayedRequest: Request,
    LostAcknowledgement: Request,
    DelayedAcknowledgement: Request,
    /// The broker refuses records that it would accept later.
    TransientRejection: Request,
    /// The broker refuses the connections of a Kafka producer's extra clients.
    RefusedConnection: Request,
    /// A database connection breaks before a message reaches the server.
    LostQuery: Request,
    /// It breaks after the server has acted.
    LostResult: Request,
    DelayedQuery: Request,

    Crash: Incident,
    Freeze: Incident,
    /// An operator stops an instance, and it starts again.
    Restart: Incident,
    Pause: Incident,
    BrokerOutage: Incident,
    /// Only the offsets topic is unavailable.
    StoreOutage: Incident,
    Throttling: Incident,
    /// The Kafka clients that exist never again send to one partition, although a new one can.
    StuckProducer: Incident,
    /// The newest of a Kafka producer's clients sends nothing more.
    StuckClient: Incident,
    /// It has a fatal error instead.
    FailedClient: Incident,
    /// Every topic gains a partition.
    AddedPartition: Incident,
    /// The password changes in its file, and the broker accepts both the old and the new one.
    NewCredentials: Incident,
    MissingTopic: Incident,
    /// An exchange returns the events of one key.
    MissingBinding: Incident,
    /// Every database connection of an instance breaks.
    Disconnect: Incident,
    /// The database restarts, and the slot or the stored position moves back.
    StalePosition: Incident,
    /// Unread events are dropped: the slot is advanced, or changes expire.
    LostPosition: Incident,
    /// The slot is dropped, or is missing after a failover.
    LostSlot: Incident,
    /// A standby is promoted that lacks the end of the WAL.
    Failover: Incident,
    /// The database returns to a copy of its files, on the same timeline. Kafka keeps its state.
    Restore: Incident,
    LostKafkaPosition: Incident,
    StaleKafkaPosition: Incident,
    /// Another session rewrites a pending row, with or without changing its event.
    RowUpdate: Incident,
    /// An operator makes a delivered row pending again.
    RowReset: Incident,
    /// For a while, the database refuses to change a row, or another session has locked it.
    RefusedWrite: Incident,
    /// For a while, the database cannot compute a row's key, or a header of a poison row.
    FailingExpression: Incident,
    /// The connector is deployed with the second table added to its list, or left out.
    NewTableList: Incident,
    NewSlotName: Incident,
    /// The connector's role gains or loses the publication, which changes the store of its state.
    NewOwner: Incident,

    /// A transaction commits after one that started later.
    LateCommit: Workload,
    /// The broker rejects an event.
    OversizedEvent: Workload,
    /// The router rejects an event.
    UnroutableEvent: Workload,

    RepeatedRequest: Consequence,
    ReorderedRequest: Consequence,
    ReorderedAcknowledgement: Consequence,
    /// The broker discards a message because another one has closed the channel.
    ClosedChannel: Consequence,
    /// A delayed commit request commits the producer's next transaction.
    PrematureCommit: Consequence,
    /// The broker refuses a producer that has been replaced, or whose transaction has expired.
    FencedProducer: Consequence,
    /// An operator skips or discards a poison event.
    Skip: Consequence,
    /// An operator raises the size limit for a rejected event.
    RaisedLimit: Consequence,
}
