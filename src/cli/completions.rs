//! `outboxd completions`: generates a shell completion script.

use clap::{Args, Command};
use clap_complete::Shell;

use super::{Exit, print_verbatim};

const INSTALL_HELP: &str = "\
To enable completion, add the line for your shell to its startup file:
  ~/.bashrc                    source <(outboxd completions bash)
  ~/.zshrc, after compinit     source <(outboxd completions zsh)
  ~/.config/fish/config.fish   outboxd completions fish | source";

/// `outboxd completions`
#[derive(Debug, Args)]
#[command(after_help = INSTALL_HELP)]
pub(super) struct CompletionsArgs {
    /// Shell to generate the script for.
    #[arg(value_enum)]
    shell: Shell,
}

impl CompletionsArgs {
    pub(super) fn execute(self, mut cli: Command) -> Exit {
        let name = cli.get_name().to_owned();
        // The generator panics on a write error, such as a closed pipe, so it gets a buffer.
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut cli, name, &mut script);
        print_verbatim(&String::from_utf8_lossy(&script).trim_end());
        Exit::Clean
    }
}
