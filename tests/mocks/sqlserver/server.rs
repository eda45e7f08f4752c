//! Runs the mock SQL Server as a standalone process for the demos.
//!
//! The server has one table, `dbo.OutboxMessages`. It prints its port on the first line and then
//! reads commands from standard input:
//!
//!   write CLAIM TYPE   writes a message in its own transaction and prints the message ID
//!   capture            enables change data capture; the capture job then runs after each write
//!   rows               prints the claim, ID and processed flag of each row
//!   waiting            prints the number of pending rows

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::print_stdout,
    reason = "this is a test utility"
)]

#[path = "mod.rs"]
mod mock;

use std::io::stdin;

use mock::MockSqlServer;
use mock::table::Table;

fn main() {
    let mock = MockSqlServer::start(vec![Table::outbox_messages()]);
    println!("{}", mock.port);
    for line in stdin().lines() {
        let line = line.unwrap();
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["write", claim, kind] => {
                let message = mock.write(claim, kind);
                mock.run_capture();
                println!("{}", message.id);
            }
            ["capture"] => {
                mock.enable_cdc();
                println!("done");
            }
            ["rows"] => {
                for (claim, id, is_marked) in mock.messages() {
                    println!("{claim}\t{id}\t{is_marked}");
                }
                println!("end");
            }
            ["waiting"] => {
                let messages = mock.messages();
                println!(
                    "{}",
                    messages.iter().filter(|(_, _, marked)| !marked).count()
                );
            }
            _ => println!("write CLAIM TYPE, capture, rows, or waiting"),
        }
    }
    mock.assert_no_unknown_statements();
}
