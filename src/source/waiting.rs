//! Reporting of the reason a command is waiting.

use futures_util::stream::{BoxStream, StreamExt};

/// Runs `work` and passes any messages that arrive in the meantime to `report`.
pub(crate) async fn report_during<T>(
    mut messages: BoxStream<'static, String>,
    report: impl Fn(&str),
    work: impl Future<Output = T>,
) -> T {
    let mut work = std::pin::pin!(work);
    loop {
        tokio::select! {
            output = &mut work => return output,
            message = messages.next() => match message {
                Some(message) => report(&message),
                None => return work.await,
            },
        }
    }
}
