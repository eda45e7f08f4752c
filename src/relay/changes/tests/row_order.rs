//! The order of stored rows.

use super::table;
use crate::model::TypeOid;
use crate::relay::changes::row_order::{OrderSources, RowOrder};
use crate::source::changes::OrderColumns;

#[test]
fn first_available_order_is_chosen() {
    // The configured and the detected order, the named time, and whether the table has a
    // timestamp and a key; the order, and whether it is that of writing. The server generates `n`.
    for (configured, detected, named, has_time, has_key, expected, is_recorded) in [
        ("a b", Some("n"), Some("at"), true, true, "a b", true),
        ("a", None, None, false, false, "a id", true),
        ("", Some("n"), Some("at"), true, false, "n", true),
        (
            "",
            Some("pooled"),
            None,
            true,
            true,
            "event_date pooled",
            true,
        ),
        ("", Some("pooled"), None, false, true, "pooled", true),
        ("", Some("at"), Some("at"), true, true, "at", true),
        ("", None, Some("at"), true, true, "at", true),
        ("", None, None, true, true, "event_date", true),
        ("", None, None, true, false, "event_date id", true),
        ("", None, None, false, true, "", false),
        ("", None, None, false, false, "id", false),
    ] {
        let mut table = table(0);
        let columns = &mut table.relation.columns;
        columns[0].is_key = has_key;
        if has_time {
            columns[1].name = "event_date".to_owned();
            columns[1].type_oid = TypeOid::TIMESTAMP;
        }

        let sources = OrderSources {
            configured: &Vec::from_iter(configured.split_whitespace().map(str::to_owned)),
            detected: detected.map(|column| OrderColumns {
                order_column: column.to_owned(),
                is_generated: column == "n",
                created_column: None,
            }),
            time_column: named,
            id_column: "id",
        };
        let order = RowOrder::choose(&table, sources);

        assert_eq!(order.order_by.join(" "), expected);
        assert_eq!(order.is_recorded, is_recorded, "{expected}");
    }
}
