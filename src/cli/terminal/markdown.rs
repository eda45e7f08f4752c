//! Lays out a Markdown page, such as a runbook.

use std::mem::take;

use console::{Style, measure_text_width};
use pulldown_cmark::{Event, HeadingLevel, Options, Parser, Tag, TagEnd};

use super::phrases::wrap;
use super::screen::{Screen, escape_controls};

const COLUMN_GAP: &str = "  ";

/// Renders a page. `describe_link` turns a link's target into something that a reader can use.
pub(in crate::cli) fn render_markdown(
    screen: Screen,
    markdown: &str,
    describe_link: &dyn Fn(&str) -> String,
) -> String {
    let mut page = PageLayout {
        screen,
        describe_link,
        rows: Vec::new(),
        text: String::new(),
        bullet: String::new(),
        lists: Vec::new(),
        links: Vec::new(),
        is_strong: false,
        table: Vec::new(),
    };
    for event in Parser::new_ext(&align_fences(markdown), Options::ENABLE_TABLES) {
        page.add(event);
    }
    page.rows.join("\n").trim_end().to_owned()
}

/// Indents the lines of each code block like its opening fence. Within a list, a line at the margin
/// would end the block.
fn align_fences(markdown: &str) -> String {
    let mut aligned = String::new();
    let mut open_indent: Option<&str> = None;
    for line in markdown.lines() {
        let content = line.trim_start_matches(' ');
        let indent = &line[..line.len() - content.len()];
        if !content.starts_with("```") {
            // A substituted value can add lines at the margin too.
            aligned.extend(open_indent.filter(|open| !line.starts_with(open)));
            aligned += line;
        } else if let Some(open) = open_indent.take() {
            aligned += open;
            aligned += content;
        } else {
            open_indent = Some(indent);
            aligned += line;
        }
        aligned.push('\n');
    }
    aligned
}

struct PageLayout<'a> {
    screen: Screen,
    describe_link: &'a dyn Fn(&str) -> String,
    rows: Vec<String>,
    /// The text of the unfinished paragraph, heading, cell or code block.
    text: String,
    /// The bullet of a list item whose first paragraph is unfinished.
    bullet: String,
    /// The open lists, outermost first.
    lists: Vec<OpenList>,
    /// The targets of the open links.
    links: Vec<String>,
    is_strong: bool,
    /// The rows of the unfinished table, of which the first has the headings.
    table: Vec<Vec<String>>,
}

struct OpenList {
    /// `None` in a list with bullets.
    next_number: Option<u64>,
    /// The width of the current item's bullet or number.
    indent: usize,
}

impl PageLayout<'_> {
    fn add(&mut self, event: Event<'_>) {
        match event {
            Event::Start(tag) => self.start(&tag),
            Event::End(tag) => self.end(tag),
            Event::Text(text) if self.is_strong => {
                self.text += &self.bold(&escape_controls(&text));
            }
            Event::Text(text) => self.text += &escape_controls(&text),
            // A placeholder such as <topic> is parsed as HTML.
            Event::InlineHtml(text) if !text.starts_with("<!--") => {
                self.text += &escape_controls(&text);
            }
            Event::Code(code) => {
                self.text += &format!("`{}`", self.screen.paint_code(&escape_controls(&code)));
            }
            Event::SoftBreak => self.text.push(' '),
            Event::HardBreak => self.finish_paragraph(),
            _ => {}
        }
    }

    fn start(&mut self, tag: &Tag<'_>) {
        match tag {
            Tag::List(first_number) => {
                self.finish_paragraph();
                self.lists.push(OpenList {
                    next_number: *first_number,
                    indent: 0,
                });
            }
            Tag::Item => self.start_item(),
            Tag::CodeBlock(_) => self.finish_block(),
            Tag::Strong => self.is_strong = true,
            Tag::Link { dest_url, .. } => self.links.push(dest_url.to_string()),
            Tag::TableHead | Tag::TableRow => self.table.push(Vec::new()),
            _ => {}
        }
    }

    fn end(&mut self, tag: TagEnd) {
        match tag {
            TagEnd::Paragraph => self.finish_block(),
            TagEnd::Heading(level) => self.finish_heading(level),
            TagEnd::Item => self.finish_paragraph(),
            TagEnd::List(_) => {
                self.lists.pop();
                if self.lists.is_empty() {
                    self.finish_block();
                }
            }
            TagEnd::CodeBlock => {
                // Code is not indented, because that would spoil a here-document.
                for line in take(&mut self.text).lines() {
                    self.rows.push(self.screen.paint_code(line));
                }
                self.finish_block();
            }
            TagEnd::Strong => self.is_strong = false,
            TagEnd::Link => {
                let reference = (self.describe_link)(&self.links.pop().unwrap_or_default());
                let reference = format!("({})", escape_controls(&reference));
                self.text += &format!(" {}", self.screen.paint(Style::new().dim(), &reference));
            }
            TagEnd::TableCell => {
                let cell = take(&mut self.text);
                if let Some(row) = self.table.last_mut() {
                    row.push(cell);
                }
            }
            TagEnd::Table => self.finish_table(),
            _ => {}
        }
    }

    fn start_item(&mut self) {
        let Some(list) = self.lists.last_mut() else {
            return;
        };
        self.bullet = match list.next_number {
            Some(number) => format!("{number}. "),
            None => "- ".to_owned(),
        };
        list.next_number = list.next_number.map(|number| number + 1);
        list.indent = self.bullet.len();
    }

    fn finish_paragraph(&mut self) {
        let text = take(&mut self.text);
        if text.trim().is_empty() {
            return;
        }

        let indent: usize = self.lists.iter().map(|list| list.indent).sum();
        let prefix = format!("{:>indent$}", take(&mut self.bullet));
        self.rows
            .extend(wrap(&prefix, indent, text.trim(), self.screen.width));
    }

    /// Finishes any paragraph, and leaves one empty row.
    fn finish_block(&mut self) {
        self.finish_paragraph();
        if self.rows.last().is_some_and(|row| !row.is_empty()) {
            self.rows.push(String::new());
        }
    }

    fn finish_heading(&mut self, level: HeadingLevel) {
        let rows = wrap("", 0, &take(&mut self.text), self.screen.width);
        let width = rows.iter().map(|row| measure_text_width(row)).max();
        for row in rows {
            self.rows.push(self.bold(&row));
        }

        let rule = match level {
            HeadingLevel::H1 => Some("═"),
            HeadingLevel::H2 => Some("─"),
            _ => None,
        };
        self.rows
            .extend(rule.map(|rule| rule.repeat(width.unwrap_or_default())));
        self.finish_block();
    }

    /// Adds a table in columns if they fit, and otherwise as a list with an item for each row.
    fn finish_table(&mut self) {
        let table = take(&mut self.table);
        let Some((headings, records)) = table.split_first() else {
            return;
        };

        let widths = Vec::from_iter((0..headings.len()).map(|column| {
            let cells = table.iter().filter_map(|row| row.get(column));
            let width = cells.map(|cell| measure_text_width(cell)).max();
            width.unwrap_or_default() + COLUMN_GAP.len()
        }));
        if widths.iter().sum::<usize>() <= self.screen.width + COLUMN_GAP.len() {
            self.rows.push(self.bold(&align(headings, &widths)));
            self.rows
                .extend(records.iter().map(|record| align(record, &widths)));
        } else {
            for record in records {
                self.add_record(headings, record);
            }
        }
        self.finish_block();
    }

    fn add_record(&mut self, headings: &[String], record: &[String]) {
        let cells = headings.iter().zip(record);
        let cells = cells.filter(|(_, cell)| !cell.is_empty());
        for (index, (heading, cell)) in cells.enumerate() {
            let bullet = if index == 0 { "- " } else { "  " };
            let line = if heading.is_empty() {
                cell.clone()
            } else {
                format!("{} {cell}", self.bold(&format!("{heading}:")))
            };
            self.rows.extend(wrap(bullet, 4, &line, self.screen.width));
        }
        self.finish_block();
    }

    fn bold(&self, text: &str) -> String {
        self.screen.paint(Style::new().bold(), text)
    }
}

fn align(cells: &[String], widths: &[usize]) -> String {
    let padded = cells.iter().zip(widths).map(|(cell, width)| {
        let padding = width.saturating_sub(measure_text_width(cell));
        format!("{cell}{:padding$}", "")
    });
    String::from_iter(padded).trim_end().to_owned()
}
