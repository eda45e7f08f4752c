//! HTML rendering of the runbooks under `/runbooks`.

use axum::Router;
use axum::extract::{Path, Query, State as Shared};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use pulldown_cmark::{CodeBlockKind, Event, HeadingLevel, Options, Parser, Tag, TagEnd, html};
use serde::Deserialize;

use super::{Runbook, RunbookVariables, section, selection};
use crate::ops::connect;
use crate::ops::http::AppState;
use crate::spelling::spell;

/// Returns the `/runbooks` routes.
pub(in crate::ops) fn routes() -> Router<AppState> {
    Router::new()
        .route("/runbooks", get(index))
        .route("/runbooks/{name}", get(by_name))
}

/// Query parameters that select the connector whose values are substituted.
#[derive(Deserialize)]
struct RunbookParams {
    connector: Option<String>,
}

async fn index(state: Shared<AppState>, params: Query<RunbookParams>) -> Response {
    page(&state, None, params.0.connector.as_deref()).await
}

async fn by_name(
    state: Shared<AppState>,
    Path(name): Path<String>,
    params: Query<RunbookParams>,
) -> Response {
    page(&state, Some(&name), params.0.connector.as_deref()).await
}

async fn page(state: &AppState, name: Option<&str>, connector: Option<&str>) -> Response {
    let Some(runbook) = Runbook::find(name) else {
        return connect::unknown_path().await;
    };
    let status = match connector {
        Some(connector) => state.connector(connector),
        None => state.first_connector(),
    };
    let variables = status.as_ref().map(|it| it.info().names.clone());
    let mut variables = variables.unwrap_or_default();
    if connector.is_none() {
        // The reader may be looking for the steps of any connector.
        variables.retain(|name, _| !selection::is_tag(name));
    }
    let _spelling = status.as_ref().and_then(|it| it.enter_spelling());
    variables.insert("OUTBOXD", format!("http://{}", state.address()));
    variables.insert("PID", std::process::id().to_string());
    let headers = [
        (header::CONTENT_TYPE, "text/html; charset=utf-8"),
        (
            header::CONTENT_SECURITY_POLICY,
            "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'",
        ),
        (header::CACHE_CONTROL, "no-store"),
    ];
    (headers, render_html(runbook, &variables, connector)).into_response()
}

const HTML_HEAD: &str = "<!doctype html><html lang=en><meta charset=utf-8>\
<meta name=viewport content=\"width=device-width, initial-scale=1\"><title>outboxd runbook</title><style>\
:root{color-scheme:light dark}body{font:16px/1.5 system-ui,sans-serif;max-width:52rem;margin:auto;padding:1rem}\
pre{overflow:auto;padding:.7rem;border:1px solid #8886;border-radius:6px}code{font-size:.9em}\
td,th{text-align:left;vertical-align:top;padding:.2rem .8rem .2rem 0}</style>";

/// Renders a runbook as HTML. Substituted values are always escaped as text.
fn render_html(runbook: Runbook, variables: &RunbookVariables, connector: Option<&str>) -> String {
    let query_string = connector.map_or_else(String::new, |connector| {
        let mut query = form_urlencoded::Serializer::for_suffix("?".to_owned(), 1);
        query.append_pair("connector", connector).finish()
    });
    let mut events = Vec::new();
    // The language and content of the current code block.
    let mut block: Option<(String, String)> = None;
    let markdown = runbook.markdown(variables);
    for (event, range) in Parser::new_ext(&markdown, Options::ENABLE_TABLES).into_offset_iter() {
        match (event, &mut block) {
            (Event::Text(text), Some((_, code))) => code.push_str(&text),
            (Event::Start(Tag::CodeBlock(kind)), _) => {
                let name = match &kind {
                    CodeBlockKind::Fenced(name) => name.to_string(),
                    CodeBlockKind::Indented => String::new(),
                };
                block = Some((name, String::new()));
                events.push(Event::Start(Tag::CodeBlock(kind)));
            }
            (end @ Event::End(TagEnd::CodeBlock), _) => {
                let (kind, code) = block.take().unwrap_or_default();
                let text = runbook.render_block(&kind, &code, variables);
                events.extend([Event::Text(text.into()), end]);
            }
            (
                Event::Start(Tag::Link {
                    mut dest_url,
                    link_type,
                    title,
                    id,
                }),
                _,
            ) => {
                dest_url = rewrite_link(&dest_url, &query_string).into();
                events.push(Event::Start(Tag::Link {
                    link_type,
                    dest_url,
                    title,
                    id,
                }));
            }
            (Event::Start(Tag::Heading { level, .. }), _) => {
                let heading = section::heading(markdown.get(range).unwrap_or_default());
                events.push(Event::Start(Tag::Heading {
                    level,
                    id: Some(section::anchor(heading).into()),
                    classes: Vec::new(),
                    attrs: Vec::new(),
                }));
            }
            (end @ Event::End(TagEnd::Heading(HeadingLevel::H1)), _) => {
                events.push(end);
                if let Some(code) = runbook.preamble(variables) {
                    let kind = CodeBlockKind::Fenced("text".into());
                    events.push(Event::Start(Tag::CodeBlock(kind)));
                    events.push(Event::Text(code.into()));
                    events.push(Event::End(TagEnd::CodeBlock));
                }
            }
            (Event::Code(code), _) => {
                let code = spell(format!("`{code}`"));
                events.push(Event::Code(code.trim_matches('`').to_owned().into()));
            }
            (other, _) => events.push(other),
        }
    }
    let mut page = format!(
        "{HTML_HEAD}<p><a href=\"/\">Status</a> · <a href=\"/runbooks{query_string}\">Runbooks</a></p>\n"
    );
    html::push_html(&mut page, events.into_iter());
    page
}

/// Rewrites a documentation link to the corresponding URL on this server.
fn rewrite_link(link: &str, query_string: &str) -> String {
    let (file, fragment) = link.split_at(link.find('#').unwrap_or(link.len()));
    if file.is_empty() || link.contains("://") {
        return link.to_owned();
    }
    let is_target = |name: &&str| Runbook::find(Some(name)).is_some_and(|it| it.link() == file);
    match Runbook::names().find(is_target) {
        Some(name) => format!("/runbooks/{name}{query_string}{fragment}"),
        // Other documentation pages are not embedded in the binary.
        None => format!("/runbooks{query_string}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_escaped_and_links_keep_the_connector() {
        let runbook = Runbook::find(Some("restart#the-slot-is-inactive")).unwrap();
        let name = "</code><script>alert(1)</script>\n```\n<b>";
        let variables = RunbookVariables::from([("SLOT", name.to_owned())]);
        let page = render_html(runbook, &variables, Some("a&b"));
        assert!(
            !page.contains("<script>") && !page.contains("<b>"),
            "{page}"
        );
        assert!(
            page.contains("href=\"/runbooks/restart?connector=a%26b#restart-or-redeploy\""),
            "{page}"
        );
    }

    #[test]
    fn every_link_leads_to_a_served_page_and_heading() {
        let render = |name: &str| {
            let runbook = Runbook::find(Some(name)).expect(name);
            render_html(runbook, &RunbookVariables::new(), None)
        };
        assert!(render("README").contains("href=\"/runbooks/debezium\""));
        for name in Runbook::names().chain(["README"]) {
            let page = render(name);
            for rest in page.split("href=\"").skip(1) {
                let (link, _) = rest.split_once('"').unwrap();
                let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
                let target = match path {
                    "" => page.clone(),
                    "/" | "/runbooks" => String::new(),
                    path => render(path.strip_prefix("/runbooks/").expect(link)),
                };
                let has_anchor = target.contains(&format!("id=\"{anchor}\""));
                assert!(anchor.is_empty() || has_anchor, "{name}: {link}");
            }
        }
    }
}
