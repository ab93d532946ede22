//! HTTP requests and responses as text, over any stream.

use std::io::{Read, Write};

/// A request of HTTP/1.0, whose response has no chunks. `target` is a method and a path, such as `GET /health`.
pub(crate) fn request(target: &str, headers: &[&str], body: &str) -> String {
    let headers: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
    format!("{target} HTTP/1.0\r\n{headers}Content-Length: {}\r\n\r\n{body}", body.len())
}

/// The same in HTTP/1.1, which names a host. The server closes the connection after the response.
pub(crate) fn request_to(host: &str, target: &str, headers: &[&str], body: &str) -> String {
    let host = format!("Host: {host}");
    let headers = [&[&host[..], "Connection: close"], headers].concat();
    request(target, &headers, body).replacen("HTTP/1.0", "HTTP/1.1", 1)
}

/// A call in the JSON form of etcd's API.
pub(crate) fn json_call(path: &str, token: &str, body: &str) -> String {
    request(&format!("POST /v3/{path}"), &[&format!("Authorization: {token}")], body)
}

/// Sends a request, and returns what arrives until the connection ends.
pub(crate) fn exchange(mut stream: impl Read + Write, request: &str) -> String {
    // A node that refuses a request may close before it has read everything.
    let _ = stream.write_all(request.as_bytes());
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response);
    String::from_utf8_lossy(&response).into_owned()
}
