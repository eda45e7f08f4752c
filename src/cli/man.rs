//! `outboxd man`: generates man pages.

use std::io;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::{Args, Command};
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};

use super::{Exit, print_error, print_verbatim};

const INSTALL_HELP: &str = "\
man searches the share/man directory beside each bin directory in PATH. After cargo install, run:
  outboxd man --dir ~/.cargo/share/man/man1";

/// `outboxd man`
#[derive(Debug, Args)]
#[command(after_help = INSTALL_HELP)]
pub(super) struct ManArgs {
    /// Write outboxd.1 and a page for each command to this directory, which is created if needed.
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

impl ManArgs {
    pub(super) fn execute(self, cli: Command) -> Exit {
        let mut cli = cli.disable_help_subcommand(true);
        cli.build();
        let result = match self.dir {
            Some(dir) => write_pages(&cli, &dir).with_context(|| {
                let dir = dir.display();
                format!("--dir {dir}: expected a directory that you can write to")
            }),
            None => render_page(&cli)
                .map(|page| print_verbatim(&page.trim_end()))
                .context("could not generate the man page"),
        };
        match result {
            Ok(()) => Exit::Clean,
            Err(error) => print_error(&format_args!("{error:#}"), Exit::Failed),
        }
    }
}

/// Writes the page of `command` and the pages of its subcommands.
fn write_pages(command: &Command, dir: &Path) -> io::Result<()> {
    std::fs::create_dir_all(dir)?;
    let file = dir.join(format!("{}.1", page_name(command)));
    std::fs::write(file, render_page(command)?)?;
    let mut subcommands = command.get_subcommands();
    subcommands.try_for_each(|subcommand| write_pages(subcommand, dir))
}

/// Returns a name such as `outboxd-dead-list`.
fn page_name(command: &Command) -> &str {
    command.get_display_name().unwrap_or(command.get_name())
}

fn render_page(command: &Command) -> io::Result<String> {
    // The text after the options has aligned columns, which clap_mangen would reflow.
    let notes = command.get_after_long_help().or(command.get_after_help());
    let body = command.clone().after_help(None).after_long_help(None);
    let mut page = Vec::new();
    Man::new(body)
        .title(page_name(command).to_uppercase())
        // An empty date would shift the following fields of the title line.
        .date("\"\"")
        .source(concat!("outboxd ", env!("CARGO_PKG_VERSION")))
        .manual("outboxd manual")
        .render(&mut page)?;
    let mut roff = Roff::new();
    if let Some(notes) = notes {
        roff.control("SH", ["NOTES"]).control("nf", []);
        for line in notes.to_string().lines() {
            roff.text([roman(line)]);
        }
        roff.control("fi", []);
        roff.to_writer(&mut page)?;
    }
    Ok(String::from_utf8_lossy(&page).into_owned())
}
