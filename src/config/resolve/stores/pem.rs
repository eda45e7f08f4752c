//! Reads PEM text in any layout that Kafka's Java client accepts, and writes it as OpenSSL needs it.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::contents::{PemStore, StoreError};

const LINE_LENGTH: usize = 64;

/// Parses text that may contain a key and certificates in any order.
pub(in crate::config::resolve) fn parse(text: &str) -> Result<PemStore, StoreError> {
    if blocks(text).next().is_none() {
        return Err(StoreError::Unknown);
    }

    let mut store = PemStore::default();
    for (label, body) in blocks(text) {
        if label.ends_with("PRIVATE KEY") {
            store.key = Some(format_block(label, body));
        } else if matches!(label, "CERTIFICATE" | "X509 CERTIFICATE") {
            store.certificates += &format_block("CERTIFICATE", body);
        }
    }
    Ok(store)
}

/// Restores the line breaks, which a properties file or a variable usually turns into spaces. Text
/// that is not PEM is returned unchanged, so that it is still rejected.
pub(in crate::config::resolve) fn normalise(text: &str) -> String {
    if blocks(text).next().is_none() {
        return text.to_owned();
    }
    blocks(text)
        .map(|(label, body)| format_block(label, body))
        .collect()
}

pub(super) fn encode(label: &str, der: &[u8]) -> String {
    format_block(label, &STANDARD.encode(der))
}

/// Returns the label and body of each complete block.
fn blocks(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.split("-----BEGIN ").skip(1).filter_map(|block| {
        let (block, _) = block.split_once("-----END ")?;
        block.split_once("-----")
    })
}

fn format_block(label: &str, body: &str) -> String {
    // Base64 has no backslash, so these can only be line breaks that nothing has unescaped.
    let body = body.replace("\\n", " ").replace("\\r", " ");
    let mut words = body.split_whitespace().peekable();
    let mut block = format!("-----BEGIN {label}-----");

    // A key in OpenSSL's traditional encryption has headers, and then an empty line.
    while let Some(name) = words.next_if(|word| word.ends_with(':')) {
        block += &format!("\n{name} {}", words.next().unwrap_or_default());
    }
    if block.contains(':') {
        block.push('\n');
    }

    for (index, character) in words.flat_map(str::chars).enumerate() {
        if index.is_multiple_of(LINE_LENGTH) {
            block.push('\n');
        }
        block.push(character);
    }
    format!("{block}\n-----END {label}-----\n")
}
