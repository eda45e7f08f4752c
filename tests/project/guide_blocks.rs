//! Checks how the blocks of a guide are extracted and compared.

use crate::blocks::{Step, find_missing_line, parse_steps};

#[test]
fn commands_are_paired_with_their_output_and_marked_blocks_are_skipped() {
    let page = "*Not tested: requires Azure.*\n\n```sh\naz\n```\n\n```sh\necho a\n```\n\n```text\na\n```\n\n\
                <!-- Run by .ci/run -->\n\n```sh\nmake lint  # checks\n```\n";
    let step = Step {
        line: 7,
        commands: "echo a\n".to_owned(),
        expected_output: "a\n".to_owned(),
    };
    assert_eq!(parse_steps(page), Ok(vec![step]));
}

#[test]
fn diagrams_and_images_are_not_steps() {
    let page = "```mermaid\nflowchart LR\n```\n\n![A terminal](terminal.svg)\n";
    assert_eq!(parse_steps(page), Ok(vec![]));
}

#[test]
fn block_that_is_neither_run_nor_marked_is_an_error() {
    for page in [
        "Run:\n\n    outboxd run\n",
        "```\noutboxd run\n```\n",
        "```bash\noutboxd run\n```\n",
        "- Step\n\n  ```sql\n  SELECT 1\n  ```\n",
        "```sh\ntrue\n```\n\nThen:\n\n```text\noutboxd run\n```\n",
        "*Not tested: requires Azure.*\n\n```sh\naz\n```\n\n```sql\nSELECT 1\n```\n",
        "<!-- Run by .ci/run -->\n\n```sh\nmake nothing\n```\n",
    ] {
        assert!(parse_steps(page).is_err(), "{page}");
    }
}

#[test]
fn expected_lines_match_whole_lines_in_order() {
    let output = "log\nid=7 (a)\nlog\ncount 10\n";
    assert_eq!(find_missing_line("id=… (a)\ncount 10\n", output), None);
    assert_eq!(find_missing_line("count 1\n", output), Some("count 1"));
    assert_eq!(find_missing_line("count 10\nid=…\n", output), Some("id=…"));
}
