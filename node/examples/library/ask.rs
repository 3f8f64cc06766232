//! Sends one command to a server, and prints the reply.

use proto::Slot;
use proto::resp::{decode, encode_command};
use std::error::Error;
use std::io::{Read, Write};
use std::net::TcpStream;

pub fn run(address: &str, command: &[String]) -> Result<(), Box<dyn Error>> {
    if let Some(key) = command.get(1) {
        println!("slot of {key}: {}", Slot::of_key(key.as_bytes()).number());
    }
    let mut request = Vec::new();
    encode_command(command, &mut request);
    let mut socket = TcpStream::connect(address)?;
    socket.write_all(&request)?;

    let (mut received, mut chunk) = (Vec::new(), [0; 16 * 1024]);
    loop {
        // `None`: the reply is not complete yet.
        if let Some((reply, _len)) = decode(&received).map_err(|error| error.0)? {
            println!("{reply:?}");
            return Ok(());
        }
        match socket.read(&mut chunk)? {
            0 => return Err("the server closed the connection".into()),
            len => received.extend_from_slice(&chunk[..len]),
        }
    }
}
