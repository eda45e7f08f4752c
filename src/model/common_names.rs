//! Column lookup by conventional name.

use super::Column;

/// Returns the column that matches the earliest entry of `names`. Case and underscores are ignored,
/// so both `MessageId` and `message_id` match `messageid`.
pub fn find_common_name<'c>(columns: &'c [Column], names: &[&str]) -> Option<&'c Column> {
    let normalise = |name: &str| name.replace('_', "").to_lowercase();
    let find_column = |name: &&str| {
        let mut columns = columns.iter();
        columns.find(|column| normalise(&column.name) == *name)
    };
    names.iter().find_map(find_column)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::TypeOid;

    #[test]
    fn lookup_ignores_case_and_underscores_and_prefers_first_name() {
        let column = |name: &str| Column {
            name: name.to_owned(),
            type_oid: TypeOid::TEXT,
            type_modifier: -1,
            is_key: false,
        };
        let columns = ["Id", "Message_ID", "PartitionKey"].map(column);
        let find =
            |names: &[&str]| find_common_name(&columns, names).map(|column| column.name.as_str());
        assert_eq!(find(&["messageid", "id"]), Some("Message_ID"));
        assert_eq!(find(&["eventid", "id"]), Some("Id"));
        assert_eq!(find(&["partitionkey"]), Some("PartitionKey"));
        assert_eq!(find(&["key"]), None);
    }
}
