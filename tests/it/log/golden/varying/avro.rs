//! Writes the end of an Avro envelope as text, so that its varying fields can be masked.

/// The field `source.connector`, with its length.
const CONNECTOR: &[u8] = b"\x14postgresql";

#[derive(Clone, Copy)]
enum Kind {
    Long,
    Text,
}

/// The fields from `source` onwards, each with the branch that has its value if it is a union.
const FIELDS: [(&str, Kind, Option<i64>); 21] = [
    ("version", Kind::Text, None),
    ("connector", Kind::Text, None),
    ("name", Kind::Text, None),
    ("ts_ms", Kind::Long, None),
    ("snapshot", Kind::Text, Some(0)),
    ("db", Kind::Text, None),
    ("sequence", Kind::Text, Some(1)),
    ("ts_us", Kind::Long, Some(1)),
    ("ts_ns", Kind::Long, Some(1)),
    ("schema", Kind::Text, None),
    ("table", Kind::Text, None),
    ("txId", Kind::Long, Some(1)),
    ("lsn", Kind::Long, Some(1)),
    ("xmin", Kind::Long, Some(1)),
    ("origin", Kind::Text, Some(1)),
    ("origin_lsn", Kind::Long, Some(1)),
    // Always null, so only its branch is read.
    ("transaction", Kind::Long, None),
    ("op", Kind::Text, None),
    ("ts_ms", Kind::Long, Some(1)),
    ("ts_us", Kind::Long, Some(1)),
    ("ts_ns", Kind::Long, Some(1)),
];

/// The length of the magic byte and the schema ID.
const FRAME_BYTES: usize = 5;
/// The start of a logical decoding message: its `op`, and the branch of its `ts_ms`.
const MESSAGE_START: &[u8] = b"\x02m\x02";
/// The number of [`FIELDS`] that such a message has.
const MESSAGE_FIELDS: usize = 17;

/// Returns the bytes of the rows followed by `name=value,` for each later field, or `None` if
/// `bytes` is not an Avro envelope.
pub fn spell_out_source(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut windows = bytes.windows(CONNECTOR.len());
    let connector = windows.rposition(|window| window == CONNECTOR)?;
    let is_version_length = |at: &usize| usize::from(bytes[*at]) == 2 * (connector - at - 1);
    let (rows, mut rest) = bytes.split_at((0..connector).rfind(is_version_length)?);

    let mut spelled = rows.to_vec();
    let mut fields = FIELDS.as_slice();
    if let Some(mut time) = rows.get(FRAME_BYTES..)?.strip_prefix(MESSAGE_START) {
        spelled.truncate(FRAME_BYTES + MESSAGE_START.len());
        spelled.extend(format!("ts_ms={},", read_long(&mut time)?).bytes());
        fields = &FIELDS[..MESSAGE_FIELDS];
    }

    for &(name, kind, value_branch) in fields {
        let branch = value_branch.and_then(|_| read_long(&mut rest));
        let value = match kind {
            _ if branch != value_branch => format!("branch {}", branch?),
            Kind::Long => read_long(&mut rest)?.to_string(),
            Kind::Text => read_text(&mut rest)?,
        };
        spelled.extend(format!("{name}={value},").bytes());
    }
    spelled.extend_from_slice(rest);
    Some(spelled)
}

fn read_long(rest: &mut &[u8]) -> Option<i64> {
    let length = rest.iter().position(|byte| *byte < 0x80)? + 1;
    let groups = rest.split_off(..length)?.iter().rev();
    let zigzag = groups.fold(0_u64, |sum, byte| sum << 7 | u64::from(byte & 0x7f));
    Some((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
}

fn read_text(rest: &mut &[u8]) -> Option<String> {
    let length = usize::try_from(read_long(rest)?).ok()?;
    String::from_utf8(rest.split_off(..length)?.to_vec()).ok()
}
