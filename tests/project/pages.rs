//! Checks the manual's links and index.

use std::path::{Path, PathBuf};

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use crate::project_dir;

const INDEX: &str = "docs/README.md";

/// Returns the files at or below a path of the project.
fn list_files(path: impl AsRef<Path>) -> Vec<PathBuf> {
    let path = project_dir().join(path);
    if !path.is_dir() {
        return vec![path];
    }
    let entries = std::fs::read_dir(path).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    paths.flat_map(list_files).collect()
}

fn list_pages(path: &str) -> Vec<PathBuf> {
    let mut files = list_files(path);
    files.retain(|file| file.extension().is_some_and(|extension| extension == "md"));
    files
}

fn read(path: &Path) -> String {
    let bytes = std::fs::read(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Returns the anchors that GitHub generates for a page's headings.
fn list_anchors(page: &str) -> Vec<String> {
    let (mut anchors, mut heading) = (Vec::new(), String::new());
    for event in Parser::new(page) {
        match event {
            Event::Start(Tag::Heading { .. }) => heading.clear(),
            Event::Text(text) | Event::Code(text) => heading += &text,
            Event::End(TagEnd::Heading(_)) => {
                heading.retain(|it| it.is_alphanumeric() || " -_".contains(it));
                anchors.push(heading.to_lowercase().replace(' ', "-"));
            }
            _ => {}
        }
    }
    anchors
}

/// Returns the file and the anchor of each link that stays in the project.
fn list_links(page: &Path) -> Vec<(PathBuf, String)> {
    let mut links = Vec::new();
    for event in Parser::new_ext(&read(page), Options::ENABLE_TABLES) {
        if let Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) = event
            && !dest_url.contains("://")
        {
            let (file, anchor) = dest_url.split_once('#').unwrap_or((&dest_url, ""));
            let target = match file {
                "" => page.to_owned(),
                file => page.with_file_name(file),
            };
            links.push((target, anchor.to_owned()));
        }
    }
    links
}

fn list_linked_files(page: &str) -> Vec<PathBuf> {
    let links = list_links(&project_dir().join(page));
    links.into_iter().map(|(file, _)| file).collect()
}

#[test]
fn every_guide_is_followed_by_a_test() {
    let tests = list_files("tests/it/guides");
    let sources: String = tests.iter().map(|file| read(file)).collect();
    for guide in list_pages("docs/start") {
        let path = guide.strip_prefix(project_dir()).unwrap().display();
        assert!(sources.contains(&format!("\"{path}\"")), "{path}");
    }
}

/// The links of packaging/README.md are checked in the release archive, where they lead.
#[test]
fn links_lead_to_existing_files_and_headings() {
    let paths =
        "ARCHITECTURE.md CHANGELOG.md CONTRIBUTING.md README.md SECURITY.md benches docs tests";
    let mut broken = Vec::new();
    for page in paths.split(' ').flat_map(list_pages) {
        for (target, anchor) in list_links(&page) {
            let has_anchor = || list_anchors(&read(&target)).contains(&anchor);
            if !(target.exists() && (anchor.is_empty() || has_anchor())) {
                broken.push(format!("{}: {}#{anchor}", page.display(), target.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn pages_that_code_and_manifests_name_exist() {
    let paths = "Cargo.toml Makefile benches connectors dev docker examples packaging sql src";
    let page_path = fancy_regex::Regex::new(r"\bdocs/[\w/-]+\.md").unwrap();
    let mut missing = Vec::new();
    let files = paths.split(' ').flat_map(list_files);
    for file in files.filter(|file| file.extension().is_none_or(|it| it != "pyc")) {
        for page in page_path.find_iter(&read(&file)) {
            let page = page.unwrap().as_str();
            if !project_dir().join(page).exists() {
                missing.push(format!("{}: {page}", file.display()));
            }
        }
    }
    assert!(missing.is_empty(), "{missing:#?}");
}

#[test]
fn readme_links_to_the_index_and_the_index_to_every_page() {
    let index = project_dir().join(INDEX);
    assert!(list_linked_files("README.md").contains(&index));
    let listed = list_linked_files(INDEX);
    let mut pages = list_pages("docs");
    pages.retain(|page| *page != index && !listed.contains(page));
    assert!(pages.is_empty(), "{INDEX} does not list {pages:#?}");
}
