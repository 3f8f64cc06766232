//! Requests to the HTTP port.

use crate::DEADLINE;
use std::io::{Read, Write};
use std::net::TcpStream;

/// Sends these bytes and reads to the end of the connection.
pub fn exchange(port: u16, request: &[u8]) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(DEADLINE))?;
    stream.write_all(request)?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}
