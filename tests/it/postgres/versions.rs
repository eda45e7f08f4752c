//! A server that is too old. No such build is installed, so a mock answers the login.

use std::io::{Read, Result, Write};
use std::net::{TcpListener, TcpStream};

use crate::support::database::TestDatabase;
use crate::support::outboxd::{CommandOutput, Setup};
use crate::support::services::Services;
use crate::support::worker::program;

const REFUSAL: &str = "is not supported; outboxd requires PostgreSQL 14 or later";

/// Starts a server that announces version 12, answers one query with `number`, and hangs up.
fn start_mock(number: &'static str) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let _ = serve(&mut client, number);
        }
    });
    port
}

fn serve(client: &mut TcpStream, number: &str) -> Result<()> {
    skip_message(client)?;
    send(client, b'R', &[0; 4])?;
    send(client, b'S', b"server_version\x0012.22\0")?;
    send(client, b'Z', b"I")?;

    client.read_exact(&mut [0])?;
    skip_message(client)?;
    send(client, b'T', &[&b"\0\x01version\0"[..], &[0; 18]].concat())?;
    send(
        client,
        b'D',
        &[&[0, 1, 0, 0, 0, 6][..], number.as_bytes()].concat(),
    )?;
    send(client, b'C', b"SHOW\0")?;
    send(client, b'Z', b"I")?;
    client.read_exact(&mut [0])
}

fn skip_message(client: &mut TcpStream) -> Result<()> {
    let mut length = [0; 4];
    client.read_exact(&mut length)?;
    client.read_exact(&mut vec![0; u32::from_be_bytes(length) as usize - 4])
}

fn send(client: &mut TcpStream, tag: u8, body: &[u8]) -> Result<()> {
    let length = u32::try_from(body.len() + 4).unwrap().to_be_bytes();
    client.write_all(&[&[tag][..], &length, body].concat())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_command_names_an_unsupported_version() {
    let database = TestDatabase::empty(Services::shared()).await;
    let port = start_mock("120022");
    let mut setup = Setup::new(&database);
    setup.set("database.hostname", "127.0.0.1");
    setup.set("database.port", &port.to_string());
    setup.set("database.sslmode", "disable");

    let url = format!("postgres://relay@127.0.0.1:{port}/claims?sslmode=disable");
    let init = program().args(["init", "--database", &url]).output();
    let mut outputs = vec![CommandOutput::from_output(init.unwrap()).to_string()];
    for is_polling in [false, true] {
        if is_polling {
            setup.use_polling();
        }
        outputs.extend(
            ["check", "setup", "status"].map(|name| setup.run_command(name, &[]).to_string()),
        );
        assert!(
            outputs.iter().all(|output| output.contains(REFUSAL)),
            "{outputs:#?}"
        );

        let (code, log) = setup.run_until_exit();
        assert!(code == 3 && log.contains(REFUSAL), "{code}: {log}");
    }

    // A pooler still announces the version from before an upgrade.
    setup.set("database.port", &start_mock("140001").to_string());
    let check = setup.run_command("check", &[]);
    assert!(!check.stdout.contains(REFUSAL), "{check}");
}
