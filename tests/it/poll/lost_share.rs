//! An instance that loses its session while rows of it wait for the broker.

use super::into_queue;
use crate::support::eventually;
use crate::support::polled::Polled;
use crate::support::proxy::{Fault, Proxy};
use crate::support::service_bus::ServiceBus;
use crate::support::services::Services;

#[tokio::test(flavor = "multi_thread")]
async fn what_another_instance_took_over_is_not_sent_late() {
    let polled = Polled::claims(Services::shared()).await;
    let buses = [(), ()].map(|()| ServiceBus::start(&["--queue", "claims"]));
    let setups = buses
        .each_ref()
        .map(|bus| into_queue(&polled, "single", bus));
    let ([out_of_reach, reached], [mut first, second]) = (buses, setups);
    let proxy = Proxy::to_postgres(polled.database.services.pg_port).await;
    first.database_behind(&proxy);
    let mut first = first.spawn();
    first.ready_becomes(200).await;
    out_of_reach.goes_away().await;
    for claim in 0..10 {
        polled.claim(&format!("CLM-{claim}"), "submitted").await;
    }
    eventually("all rows wait for the broker", async || {
        (first.metric("outboxd_in_flight_events").await? == 10.0).then_some(())
    })
    .await;

    let mut second = second.spawn();
    second.says("this one takes over when it is gone").await;
    proxy.set_new(Fault::Cut);
    proxy.cut();
    polled.all_marked().await;
    assert_eq!(reached.count(), 10);
    eventually("the producer is given up", async || {
        (first.metric("outboxd_in_flight_events").await? == 0.0).then_some(())
    })
    .await;
    out_of_reach.mend().await;
    proxy.set_new(Fault::None);

    first.says("this one takes over when it is gone").await;
    assert_eq!(second.stop().await, 0, "{}", second.log());
    let last = polled.claim("CLM-10", "submitted").await;
    polled.all_marked().await;
    let taken = out_of_reach.taken().into_iter().map(|message| message.id);
    assert_eq!(taken.collect::<Vec<_>>(), [last]);
    assert_eq!(first.stop().await, 0, "{}", first.log());
}
