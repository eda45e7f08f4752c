//! A minimal HTTP client that opens one connection per request.

use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Sends a request and returns the response's status code and body. `body` is JSON or empty.
pub async fn request(address: &str, method: &str, path: &str, body: &str) -> (u16, String) {
    request_with_headers("", address, method, path, body).await
}

/// Like [`request`], but adds `headers`, each of which must end with CRLF.
pub async fn request_with_headers(
    headers: &str,
    address: &str,
    method: &str,
    path: &str,
    body: &str,
) -> (u16, String) {
    let headers = format!("{headers}Content-Type: application/json\r\n");
    let (code, _, body) = exchange(&headers, address, method, path, body).await;
    (code, body)
}

/// Sends a request with no content type of its own, and returns the status code, head and body.
pub async fn exchange(
    headers: &str,
    address: &str,
    method: &str,
    path: &str,
    body: &str,
) -> (u16, String, String) {
    let response = try_exchange(headers, address, method, path, body).await;
    response.unwrap_or_else(|error| panic!("{method} {address}{path}: {error}"))
}

/// Returns the body for a GET request, or `None` if the server is not listening or exits meanwhile.
pub async fn try_get(address: &str, path: &str) -> Option<String> {
    let (_, _, body) = try_exchange("", address, "GET", path, "").await.ok()?;
    Some(body).filter(|body| !body.is_empty())
}

async fn try_exchange(
    headers: &str,
    address: &str,
    method: &str,
    path: &str,
    body: &str,
) -> io::Result<(u16, String, String)> {
    let mut stream = TcpStream::connect(address).await?;
    // With HTTP/1.0, the response body ends when the connection closes.
    let request = format!(
        "{method} {path} HTTP/1.0\r\n{headers}Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    let (head, body) = response
        .split_once("\r\n\r\n")
        .ok_or(io::ErrorKind::UnexpectedEof)?;
    let code = head.split(' ').nth(1).unwrap().parse().unwrap();
    Ok((code, head.to_owned(), body.to_owned()))
}
