//! Writes terms as SQL, for the expressions that no template can state.

use super::reference::{FilteredReference, Reference, TemplatePiece};
use crate::infer::dialect::SqlFlavour;
use crate::model::binary_uuid::UuidOrder;
use crate::router::TIME_FORMATS;
use crate::source::table::survey::ColumnKind;

/// Returns SQL for a term's text. Only PostgreSQL gets other filters than those for the case.
pub(super) fn text(dialect: SqlFlavour, term: FilteredReference<'_>) -> String {
    let reference = term.reference;
    let column = reference.sql(dialect);
    let value = match (dialect, reference.path.split_last()) {
        (SqlFlavour::Postgres, Some((last, parents))) => {
            format!("{}->>{}", field(reference, parents), dialect.literal(last))
        }
        (SqlFlavour::Postgres, None) => match reference.kind {
            ColumnKind::Binary => match term.filters.split('|').find_map(UuidOrder::of_filter) {
                Some(order) => uuid_text(&column, order),
                None => format!("convert_from({column}, 'UTF8')"),
            },
            _ if reference.is_timestamp() => return time(&column, term.filters),
            _ => format!("{column}::text"),
        },
        (SqlFlavour::SqlServer, Some(_)) => {
            let path = reference.path.join("\".\"");
            format!("JSON_VALUE({column}, N'$.\"{path}\"')")
        }
        (SqlFlavour::SqlServer, None) => format!("CAST({column} AS nvarchar(4000))"),
        (SqlFlavour::MySql, Some(_)) => {
            let path = dialect.literal(&format!("$.\"{}\"", reference.path.join("\".\"")));
            format!("JSON_UNQUOTE(JSON_EXTRACT(CONVERT({column} USING utf8mb4), {path}))")
        }
        (SqlFlavour::MySql, None) => format!("CAST({column} AS CHAR)"),
    };
    if is_time_format(term.filters) {
        return time(&format!("({value})::timestamptz"), term.filters);
    }
    term.filters
        .split('|')
        .fold(value, |value, filter| match filter {
            "lower" | "upper" => format!("{filter}({value})"),
            "base64" => format!("convert_from(decode({value}, 'base64'), 'UTF8')"),
            _ => value,
        })
}

/// Returns PostgreSQL's SQL for a term as an argument of `jsonb_build_object`.
pub(super) fn json(term: FilteredReference<'_>) -> String {
    let (reference, dialect) = (term.reference, SqlFlavour::Postgres);
    let column = reference.sql(dialect);
    match term.filters.rsplit('|').next().unwrap_or_default() {
        "" if reference.is_field() => field(reference, &reference.path),
        "" if reference.kind == ColumnKind::Binary => {
            format!("replace(encode({column}, 'base64'), chr(10), '')")
        }
        "" => column,
        "json" | "compact" | "jackson" | "jackson-array" => {
            format!("({})::jsonb", text(dialect, term))
        }
        "millis" | "seconds" => format!("({})::bigint", text(dialect, term)),
        _ => text(dialect, term),
    }
}

/// Returns PostgreSQL's SQL for a text template within JSON, where NULL is empty.
pub(super) fn concatenation(pieces: &[TemplatePiece<'_>]) -> String {
    let pieces = pieces.iter().map(|piece| match piece {
        TemplatePiece::Literal(literal) => SqlFlavour::Postgres.literal(literal),
        TemplatePiece::Term(term) => text(SqlFlavour::Postgres, *term),
    });
    match Vec::from_iter(pieces).as_slice() {
        [] => "''".to_owned(),
        [literal] if literal.ends_with('\'') && !literal.contains("->") => literal.clone(),
        pieces => format!("concat({})", pieces.join(", ")),
    }
}

/// Returns PostgreSQL's SQL for the JSON at this path in the reference's column.
pub(super) fn field(reference: &Reference, path: &[String]) -> String {
    let dialect = SqlFlavour::Postgres;
    let column = reference.sql(dialect);
    let document = match reference.kind {
        ColumnKind::Binary => format!("convert_from({column}, 'UTF8')::jsonb"),
        _ => format!("{column}::jsonb"),
    };
    path.iter().fold(document, |sql, name| {
        format!("{sql}->{}", dialect.literal(name))
    })
}

/// Returns PostgreSQL's SQL for the text of a UUID in a `bytea`.
fn uuid_text(column: &str, order: UuidOrder) -> String {
    let positions = match order {
        UuidOrder::Standard => return format!("encode({column}, 'hex')::uuid::text"),
        UuidOrder::Swapped => [5, 6, 7, 8, 3, 4, 1, 2],
        UuidOrder::DotNet => [4, 3, 2, 1, 6, 5, 8, 7],
    };
    let start = positions.map(|position| format!("substr({column}, {position}, 1)"));
    format!(
        "encode({} || substr({column}, 9), 'hex')::uuid::text",
        start.join(" || ")
    )
}

fn is_time_format(filters: &str) -> bool {
    TIME_FORMATS.contains(&filters)
}

/// Formats a time in a session that is in UTC. A fraction of variable length gets six digits.
fn time(value: &str, filters: &str) -> String {
    let (style, zone) = filters.split_once('|').unwrap_or((filters, ""));
    let fraction = match style {
        "seconds" => return format!("floor(extract(epoch FROM {value}))::text"),
        "millis" => return format!("floor(extract(epoch FROM {value}) * 1000)::text"),
        "jackson" => return format!("round(extract(epoch FROM {value}), 9)::text"),
        "jackson-array" => {
            return format!(
                "(to_char({value}, '[YYYY,FMMM,FMDD,FMHH24,FMMI,FMSS,') || to_char({value}, 'US')::int * 1000 || ']')"
            );
        }
        "iso0" => "",
        "iso3" => ".MS",
        "iso7" => ".US\"0\"",
        _ => ".US",
    };
    let zone = match zone {
        "offset" => "\"+00:00\"",
        "local" => "",
        _ => "\"Z\"",
    };
    format!("to_char({value}, 'YYYY-MM-DD\"T\"HH24:MI:SS{fraction}{zone}')")
}
