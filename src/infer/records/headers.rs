//! Derives the options for the headers that the worker sends.

use std::collections::BTreeSet;

use super::reference::Reference;
use super::sample::RecordSample;
use super::target::{ExpressionUse, PAYLOAD, Target};
use super::{guess, search};
use crate::convert::comparison::trace::{is_same_trace, is_trace_header};
use crate::infer::setting::{Basis, Setting};
use crate::infer::words::WordList;
use crate::model::{WorkerRecord, list_names, quantity};
use crate::router::{ID_HEADER, MessageOptions, Selector};

/// The number of headers for which an option is sought.
const MAX_HEADERS: usize = 50;
/// Words for a value that must not be copied to a file or a terminal.
const SECRET: WordList =
    "authorization auth token secret password signature credentials apikey key";

pub(super) fn settings(sample: &RecordSample<'_>, records: &[WorkerRecord]) -> Vec<Setting> {
    let all = records.iter().flat_map(|it| &it.headers);
    let mut seen = BTreeSet::new();
    let mut names = Vec::from_iter(
        all.map(|(name, _)| name.as_str())
            .filter(|it| seen.insert(*it)),
    );
    let (mut settings, mut missing) = (Vec::new(), Vec::new());
    let mut documents = sample.references.iter();
    if let Some((reference, others)) =
        documents.find_map(|it| Some((it, headers_beside(records, it)?)))
    {
        names.retain(|name| others.contains(name));
        let records = quantity(records.len(), "record", "records");
        let setting = Setting::new(MessageOptions::HEADERS, reference.with("").to_string());
        let evidence = format!("Each of its members is a header in {records} of your worker.");
        settings.push(setting.based_on(Basis::Evidence).explain(evidence));
    }
    for (index, name) in names.into_iter().enumerate() {
        let derive =
            || setting(sample, records, name).or_else(|| recent_setting(sample, records, name));
        match (index < MAX_HEADERS).then(derive).flatten() {
            Some(setting) => settings.push(setting),
            None => missing.push(name),
        }
    }
    if !missing.is_empty() {
        settings.push(Setting::note(format!(
            "Your worker also sends headers that do not come from the row, and that outboxd does not send: {}.",
            list_names(&missing)
        )));
    }
    if !seen.contains(ID_HEADER) {
        settings.push(Setting::note(format!(
            "Unlike your worker, outboxd sends the header {ID_HEADER}, by which audits find a row's record. To remove it, set {}=none.",
            option(ID_HEADER)
        )));
    }
    settings
}

fn option(name: &str) -> String {
    MessageOptions::HEADER.replace('*', name)
}

/// Returns the value that consumers see, which is the last one.
fn header<'r>(record: &'r WorkerRecord, name: &str) -> Option<&'r [u8]> {
    let (_, value) = record.headers.iter().rfind(|(it, _)| it == name)?;
    value.as_deref()
}

/// Derives a header that the worker has gained from the newest records, which all have it.
fn recent_setting(
    sample: &RecordSample<'_>,
    records: &[WorkerRecord],
    name: &str,
) -> Option<Setting> {
    let count = records
        .iter()
        .position(|record| header(record, name).is_none())?;
    let newest = records.get(..count).filter(|newest| !newest.is_empty())?;

    let sample = RecordSample::new(sample.relation, newest, sample.dialect);
    let setting = setting(&sample, newest, name)?.based_on(Basis::Guess);
    Some(setting.explain("Those are the newest; the one before them lacks this header."))
}

fn setting(sample: &RecordSample<'_>, records: &[WorkerRecord], name: &str) -> Option<Setting> {
    let values = records.iter().map(|record| header(record, name));
    let target = &Target::new(ExpressionUse::Text, name, values);
    let words = &target.words;

    if !MessageOptions::is_header_name(name) {
        return None;
    }
    let is_secret = words.has(SECRET) && !words.has("type routing partition idempotency");
    if is_trace_header(name) || words.has("trace span") || is_secret {
        // Only a reference copies nothing from the records.
        guess::nearest_term(sample, target)?;
    }
    search::setting(sample, target, &option(name))
}

/// If each member of the document is a header of its row's record, returns the other headers.
fn headers_beside<'r>(
    records: &'r [WorkerRecord],
    reference: &Reference,
) -> Option<BTreeSet<&'r str>> {
    if !reference.is_document || reference.words.has(PAYLOAD) {
        return None;
    }
    let text = reference.with("").to_string();
    let selector = Selector::parse(MessageOptions::HEADERS, &text).ok()?;
    let (mut others, mut is_used) = (BTreeSet::new(), false);
    for record in records {
        let document = record.row.get(reference.index)?.as_deref();
        let members = selector.headers(document.map(str::as_bytes)).ok()?;
        for (name, text) in &members {
            let sent = header(record, name)?;
            if sent != text.as_bytes() && !is_same_trace(name, sent, text.as_bytes()) {
                return None;
            }
        }
        is_used |= !members.is_empty();
        let names = record.headers.iter().map(|(name, _)| name.as_str());
        others.extend(names.filter(|name| members.iter().all(|(it, _)| it != name)));
    }
    is_used.then_some(others)
}
