//! A reader that receives the whole binlog with TLS, and discards it.

use std::io::{BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Instant;

use openssl::ssl::{SslConnector, SslMethod, SslVerifyMode};

use crate::baseline::{Timing, own_cpu};

/// `CLIENT_PROTOCOL_41`, `CLIENT_SSL`, `CLIENT_SECURE_CONNECTION` and `CLIENT_PLUGIN_AUTH`.
const CAPABILITIES: u32 = 0x0200 | 0x0800 | 0x8000 | 0x8_0000;
const UTF8MB4: u8 = 255;
const END_OF_LOG: u8 = 0xfe;
const ERROR: u8 = 0xff;

pub fn dump(address: &str) -> Timing {
    let mut socket = TcpStream::connect(address).expect("a connection");
    let mut packet = Vec::new();
    receive(&mut socket, &mut packet);
    let mut login = [CAPABILITIES, 1 << 30].map(u32::to_le_bytes).concat();
    login.push(UTF8MB4);
    login.resize(32, 0);
    send(&mut socket, 1, &login);
    let mut tls = SslConnector::builder(SslMethod::tls_client()).expect("a TLS context");
    tls.set_verify(SslVerifyMode::NONE);
    tls.set_read_ahead(true);
    let stream = tls.build().connect("mysql", socket).expect("a handshake");
    let mut stream = BufReader::with_capacity(1 << 18, stream);
    login.extend(b"bare\0\0caching_sha2_password\0");
    send(stream.get_mut(), 2, &login);
    receive(&mut stream, &mut packet);
    let query = b"\x03SET @source_binlog_checksum = 'CRC32', @master_binlog_checksum = 'CRC32'";
    send(stream.get_mut(), 0, query);
    receive(&mut stream, &mut packet);

    let (start, cpu_before) = (Instant::now(), own_cpu());
    // COM_BINLOG_DUMP from offset 4 of the first file, which ends at the end of the log.
    send(stream.get_mut(), 0, &[0x12, 4, 0, 0, 0, 1, 0, 0, 0, 0, 0]);
    while packet[0] != END_OF_LOG {
        receive(&mut stream, &mut packet);
    }
    Timing {
        seconds: start.elapsed().as_secs_f64(),
        cpu_seconds: own_cpu() - cpu_before,
        backend: None,
    }
}

fn send(stream: &mut impl Write, sequence: u8, payload: &[u8]) {
    let header = u32::try_from(payload.len()).expect("a short packet") | u32::from(sequence) << 24;
    let packet = [&header.to_le_bytes(), payload].concat();
    stream.write_all(&packet).expect("a request");
}

fn receive(stream: &mut impl Read, packet: &mut Vec<u8>) {
    let mut header = [0; 4];
    stream.read_exact(&mut header).expect("a packet");
    packet.resize(u32::from_le_bytes(header) as usize & 0xff_ffff, 0);
    stream.read_exact(packet).expect("a packet");
    assert_ne!(packet[0], ERROR, "{}", String::from_utf8_lossy(packet));
}
