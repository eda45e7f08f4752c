//! W3C Trace Context: the syntax of `traceparent` and `tracestate`.

use std::fmt;

use super::BAGGAGE_HEADER;

/// The header that identifies the trace and the parent span.
pub(crate) const TRACEPARENT_HEADER: &str = "traceparent";
/// The header with the vendor-specific part of a context.
pub(crate) const TRACESTATE_HEADER: &str = "tracestate";
/// The property from which Azure's clients read a `traceparent`.
pub(crate) const DIAGNOSTIC_ID_HEADER: &str = "Diagnostic-Id";

/// The limit for a `traceparent` of a later version, which may have further fields.
const MAX_PARENT_BYTES: usize = 512;
/// Eight times the size that W3C requires, and well below the limit of a Service Bus property.
const MAX_STATE_BYTES: usize = 4096;
const MAX_STATE_MEMBERS: usize = 32;
const MAX_STATE_PART_BYTES: usize = 256;
const SAMPLED_FLAG: u8 = 1;

/// The fields of a valid `traceparent`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TraceParent {
    pub(crate) trace_id: u128,
    pub(crate) span_id: u64,
    pub(crate) flags: u8,
}

/// A valid context, with the header values as the application wrote them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TraceContext {
    pub(crate) parent: TraceParent,
    pub(crate) traceparent: String,
    pub(crate) tracestate: Option<String>,
}

/// The headers that `OTEL_PROPAGATORS` selects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Propagation {
    pub(crate) is_disabled: bool,
    /// The headers from outside W3C Trace Context: baggage, and contexts in other formats.
    pub(crate) foreign_headers: Vec<&'static str>,
}

impl Default for Propagation {
    fn default() -> Self {
        Self::parse("tracecontext,baggage")
    }
}

impl Propagation {
    pub(crate) const VARIABLE: &str = "OTEL_PROPAGATORS";
    /// The supported propagators other than `tracecontext`, each with its headers.
    pub(crate) const PROPAGATORS: [(&str, &[&str]); 6] = [
        ("none", &[]),
        ("baggage", &[BAGGAGE_HEADER]),
        ("jaeger", &["uber-trace-id"]),
        ("b3", &["b3"]),
        ("b3multi", &["X-B3-TraceId", "X-B3-SpanId", "X-B3-Sampled"]),
        ("xray", &["X-Amzn-Trace-Id"]),
    ];

    /// Parses the variable. Unknown entries are ignored.
    pub(crate) fn parse(list: &str) -> Self {
        let has = |name: &str| (list.split(',')).any(|it| it.trim().eq_ignore_ascii_case(name));
        let selected = Self::PROPAGATORS.into_iter().filter(|(name, _)| has(name));
        Self {
            is_disabled: list.trim().eq_ignore_ascii_case("none"),
            foreign_headers: selected.flat_map(|(_, headers)| headers).copied().collect(),
        }
    }
}

impl TraceParent {
    /// Parses a header value. Returns `None` if it is invalid.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        if text.len() > MAX_PARENT_BYTES || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return None;
        }
        let mut fields = text.split('-');
        let mut next = |digits| parse_hex(fields.next()?, digits);
        let version = next(2)?;
        let parent = Self {
            trace_id: next(32)?,
            span_id: u64::try_from(next(16)?).ok()?,
            flags: u8::try_from(next(2)?).ok()?,
        };
        let is_known_layout = match version {
            0 => fields.next().is_none(),
            0xff => false,
            _ => true,
        };
        (is_known_layout && parent.trace_id != 0 && parent.span_id != 0).then_some(parent)
    }

    /// Returns whether the application recorded its span.
    pub(crate) const fn is_sampled(self) -> bool {
        self.flags & SAMPLED_FLAG != 0
    }

    /// Returns the context of a recorded span in the same trace.
    pub(crate) const fn child(self, span_id: u64) -> Self {
        // W3C defines one other flag, which marks a random trace ID. Unknown flags must be cleared.
        const RANDOM_FLAG: u8 = 2;
        Self {
            trace_id: self.trace_id,
            span_id,
            flags: self.flags & RANDOM_FLAG | SAMPLED_FLAG,
        }
    }
}

impl fmt::Display for TraceParent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (trace_id, span_id, flags) = (self.trace_id, self.span_id, self.flags);
        write!(f, "00-{trace_id:032x}-{span_id:016x}-{flags:02x}")
    }
}

fn parse_hex(text: &str, digits: usize) -> Option<u128> {
    let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let is_valid = text.len() == digits && text.bytes().all(is_digit);
    u128::from_str_radix(text, 16).ok().filter(|_| is_valid)
}

/// Returns whether the text is a valid `tracestate`.
pub(crate) fn is_valid_tracestate(text: &str) -> bool {
    let members = text.split(',').map(|it| it.trim_matches([' ', '\t']));
    let mut members = members.filter(|member| !member.is_empty());
    text.len() <= MAX_STATE_BYTES
        && members.clone().count() <= MAX_STATE_MEMBERS
        && members.all(is_valid_member)
}

fn is_valid_member(member: &str) -> bool {
    let Some((key, value)) = member.split_once('=') else {
        return false;
    };
    let is_key_start = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_key_char = |c: char| is_key_start(c) || matches!(c, '_' | '-' | '*' | '/' | '@');
    key.len() <= MAX_STATE_PART_BYTES
        && key.starts_with(is_key_start)
        && key.chars().all(is_key_char)
        && (1..=MAX_STATE_PART_BYTES).contains(&value.len())
        && value.chars().all(|c| matches!(c, ' '..='~') && c != '=')
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-00f067aa0ba902b7-01";

    #[test]
    fn traceparent_is_formatted_as_it_was_parsed() {
        let parent = TraceParent::parse(PARENT).unwrap();
        assert_eq!(parent.span_id, 0x00f0_67aa_0ba9_02b7);
        assert!(parent.is_sampled());
        assert_eq!(parent.to_string(), PARENT);
    }

    #[test]
    fn later_version_may_have_further_fields() {
        let later = format!("cc{}-what-the-future-brings", &PARENT[2..]);
        assert_eq!(TraceParent::parse(&later), TraceParent::parse(PARENT));
        assert_eq!(TraceParent::parse(&(later + "\n")), None);
    }

    #[test]
    fn malformed_traceparent_is_rejected() {
        for text in [
            String::new(),
            PARENT.to_uppercase(),
            PARENT[..54].to_owned(),
            format!("{PARENT}0"),
            format!("{PARENT}-00"),
            format!("ff{}", &PARENT[2..]),
            PARENT.replace("0af7", "+af7"),
            PARENT.replace("0af7", "ää"),
            PARENT.replace("0af7651916cd43dd8448eb211c80319c", &"0".repeat(32)),
            PARENT.replace("00f067aa0ba902b7", &"0".repeat(16)),
        ] {
            assert_eq!(TraceParent::parse(&text), None, "{text}");
        }
    }

    #[test]
    fn child_is_sampled_and_keeps_only_known_flags() {
        let parent = TraceParent::parse(&PARENT.replace("-01", "-fe")).unwrap();
        assert!(!parent.is_sampled());
        assert!(
            parent
                .child(10)
                .to_string()
                .ends_with("319c-000000000000000a-03")
        );
    }

    #[test]
    fn tracestate_follows_the_grammar() {
        let members = |count| Vec::from_iter((0..count).map(|n| format!("k{n}=v"))).join(",");
        for text in ["a=1", "1@b=x y;z, ,\tc/d=:", &members(32)] {
            assert!(is_valid_tracestate(text), "{text}");
        }
        let long = format!("a={}", "x".repeat(257));
        for text in [
            "a",
            "a=",
            "A=1",
            "=1",
            "a=b=c",
            "a=ä",
            "a=1\r\nb",
            &long,
            &members(33),
        ] {
            assert!(!is_valid_tracestate(text), "{text}");
        }
    }
}
