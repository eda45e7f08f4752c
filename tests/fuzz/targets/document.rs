//! Fuzzes the configuration file readers with input in any format.
//!
//! Every reported line number must exist, and the same text in UTF-16 must yield the same keys.

use outboxd::internals::config::parse_keys;

pub fn target(input: &[u8]) {
    let found = parse_keys(input.to_vec());
    let Ok(text) = std::str::from_utf8(input) else {
        return;
    };
    let lines = text.split(['\n', '\r']).count();
    match &found {
        Ok(keys) => assert!(keys.iter().all(|(_, line)| (1..=lines).contains(line))),
        Err(line) => assert!((0..=lines).contains(line)),
    }
    if !text.contains('\0') && !text.starts_with('\u{feff}') {
        let units = text.encode_utf16().flat_map(u16::to_le_bytes);
        let utf16_with_bom = [0xff, 0xfe].into_iter().chain(units).collect();
        assert_eq!(parse_keys(utf16_with_bom), found);
    }
}
