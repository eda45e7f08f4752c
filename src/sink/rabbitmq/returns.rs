//! Finds the messages that RabbitMQ has returned.
//!
//! A return has no delivery tag, and the client attaches it to whichever confirm comes next. Message
//! IDs can be absent or equal. A return is therefore identified by its routing key and, if that is
//! not enough, by its content.

use std::collections::HashMap;

use lapin::message::Delivery;

use super::message::Content;

/// Whether a message was returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Returned {
    No,
    Yes,
    /// Only sending it alone can tell.
    Perhaps,
}

/// Decides for each message, given the returns of these messages and no others.
pub(super) fn find_returned(sent: &[&Content], returns: &[Delivery]) -> Vec<Returned> {
    let mut verdicts = vec![Returned::No; sent.len()];
    if returns.is_empty() {
        return verdicts;
    }
    if returns.len() >= sent.len() {
        return vec![Returned::Yes; sent.len()];
    }
    let mut groups: HashMap<&str, Group<'_>> = HashMap::new();
    for (content, verdict) in sent.iter().zip(&mut verdicts) {
        let group = groups.entry(content.routing_key.as_str()).or_default();
        group.sent.push((*content, verdict));
    }
    for returned in returns {
        match groups.get_mut(returned.routing_key.as_str()) {
            Some(group) => group.returns.push(returned),
            None => return vec![Returned::Perhaps; sent.len()],
        }
    }
    groups.into_values().for_each(Group::decide);
    verdicts
}

/// The messages and returns with one routing key.
#[derive(Default)]
struct Group<'a> {
    sent: Vec<(&'a Content, &'a mut Returned)>,
    returns: Vec<&'a Delivery>,
}

impl Group<'_> {
    fn decide(mut self) {
        if self.returns.len() == self.sent.len() {
            return self.set_all(Returned::Yes);
        }
        // The exchange routes by headers, or a binding has just changed.
        for returned in std::mem::take(&mut self.returns) {
            let sent = self.sent.iter_mut();
            let mut candidates = Vec::from_iter(sent.filter(|it| is_copy(returned, it.0)));
            match candidates.as_mut_slice() {
                [(_, verdict)] if **verdict == Returned::No => **verdict = Returned::Yes,
                [] | [_] => return self.set_all(Returned::Perhaps),
                several => several.iter_mut().for_each(|it| *it.1 = Returned::Perhaps),
            }
        }
    }

    fn set_all(&mut self, verdict: Returned) {
        self.sent.iter_mut().for_each(|it| *it.1 = verdict);
    }
}

/// Returns whether this can be the return of that message. RabbitMQ can add headers and a timestamp.
fn is_copy(returned: &Delivery, sent: &Content) -> bool {
    let headers = returned.properties.headers().as_ref();
    returned.properties.message_id() == sent.properties.message_id()
        && sent.body == returned.data
        && (sent.headers())
            .all(|(name, it)| headers.and_then(|all| all.inner().get(name)) == Some(it))
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::Arc;

    use super::Returned::{No, Perhaps, Yes};
    use super::*;
    use crate::sink::rabbitmq::message::tests::content;

    pub(in crate::sink::rabbitmq) fn return_of(content: &Content) -> Delivery {
        let (key, body) = (content.routing_key.clone(), content.body.to_vec());
        let mut returned = Delivery::mock(0, "orders".into(), key, false, body);
        returned.properties = content.properties.clone();
        returned
    }

    /// Takes messages as a routing key followed by a body.
    fn find(sent: &[&str], returned: &[&str]) -> Vec<Returned> {
        let parse = |text: &&str| content(&text[..1], &text[1..]);
        let sent = Vec::from_iter(sent.iter().map(parse));
        let returns = Vec::from_iter(returned.iter().map(|it| return_of(&parse(it))));
        find_returned(&Vec::from_iter(sent.iter().map(Arc::as_ref)), &returns)
    }

    #[test]
    fn routing_key_identifies_equal_messages() {
        assert_eq!(find(&["a", "b", "a"], &[]), [No, No, No]);
        assert_eq!(find(&["a", "b", "a"], &["a", "a"]), [Yes, No, Yes]);
    }

    #[test]
    fn content_identifies_messages_with_one_routing_key() {
        assert_eq!(find(&["a1", "a2", "a3"], &["a2"]), [No, Yes, No]);
        let (plain, mut marked) = (content("a", ""), content("a", "").to_dead_letter("x"));
        let other = plain.to_dead_letter("y");
        let returns = [return_of(&marked)];
        assert_eq!(find_returned(&[&other, &marked], &returns), [No, Yes]);
        marked.properties = marked.properties.with_message_id("1".into());
        let returns = [return_of(&marked)];
        assert_eq!(find_returned(&[&marked, &plain], &returns), [Yes, No]);
    }

    #[test]
    fn return_that_fits_several_messages_or_none_leaves_doubt() {
        assert_eq!(find(&["a1", "a1", "a2"], &["a1"]), [Perhaps, Perhaps, No]);
        assert_eq!(find(&["a1", "a2", "b1"], &["a3"]), [Perhaps, Perhaps, No]);
        assert_eq!(find(&["a1", "a2", "a3"], &["a1", "a1"]), [Perhaps; 3]);
        assert_eq!(find(&["a1", "b1"], &["c1"]), [Perhaps; 2]);
    }

    #[test]
    fn message_that_was_sent_alone_owns_any_return() {
        assert_eq!(find(&["a1"], &["b2"]), [Yes]);
    }
}
