//! Tests of character sets and cells. The binlog's tests compare SELECT with row images.

use super::*;

fn column(sql_type: &str, charset: Option<&str>) -> ColumnDefinition {
    ColumnDefinition {
        name: "c".to_owned(),
        sql_type: sql_type.to_owned(),
        charset: charset.map(str::to_owned),
        ..ColumnDefinition::default()
    }
}

#[test]
fn text_is_decoded_as_by_the_server_or_rejected() {
    let cases: [(&str, &[u8], Option<&str>); 17] = [
        ("latin1", b"\x80\x81", Some("€\u{81}")),
        ("utf8mb3", b"\xed\xa0\x80", None),
        ("ascii", "é".as_bytes(), None),
        ("utf16", b"\xfe\xff\0a", Some("\u{feff}a")),
        ("ucs2", b"\xd8\x00", None),
        ("utf32", b"\0\x01\xf6\0", Some("😀")),
        ("utf32", b"\0\0a", None),
        ("cp850", b"plain", Some("plain")),
        ("cp850", b"\x82", None),
        ("swe7", b"[", None),
        // The server and the standard disagree about the wave dash, except in cp932.
        ("cp932", b"\x81\x60", Some("～")),
        ("sjis", b"\x81\x60", None),
        ("sjis", b"\xb1\x81\x60", None),
        ("sjis", b"\x82\x81\x60", Some("ａ`")),
        ("gb18030", b"\xa1\xa1", Some("\u{3000}")),
        ("gb18030", b"\x94\x39\xfc\x36\xa3\xa0", None),
        ("cp866", b"\xfc", None),
    ];
    for (charset, bytes, expected) in cases {
        let mut text = String::new();
        let result = Charset::named(charset).decode(bytes, &mut text);
        assert_eq!(
            result.ok().map(|()| &*text),
            expected,
            "{charset} {bytes:?}"
        );
    }
}

#[test]
fn inconvertible_value_leaves_the_other_cells_intact() {
    let columns = [
        column("text", Some("utf32")),
        column("char(4)", Some("ascii")),
    ];
    let cells: [&[u8]; 4] = [b"skipped", b"\0\0\0a\xff\0\0\0", b"b  ", b"7"];
    let cells = TextRow(cells.map(|it| Some(it.to_vec())).into());
    let mut row = ResultDecoder::new(&columns).read_from(&cells, 1);
    assert_eq!(row.pop(), Some(7));
    assert_eq!(row.get(0).unwrap(), Some(r"\x00000061ff000000"));
    assert_eq!(row.get(1).unwrap(), Some("b"));
    assert_eq!(row.to_row().unwrap().defects().len(), 1);
}
