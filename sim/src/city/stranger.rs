//! A server that is no part of the cluster, at the address of a primary that has died. It answers a replica as an empty Redis does.

use super::client::PORT;
use proto::resp::{Value, decode};
use std::io;
use storage::rdb::{Format, RdbWriter};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use turmoil::net::{TcpListener, TcpStream};

pub(super) async fn serve() -> io::Result<()> {
    let listener = TcpListener::bind(("0.0.0.0", PORT)).await?;
    loop {
        tokio::task::spawn_local(talk(listener.accept().await?.0));
    }
}

async fn talk(mut stream: TcpStream) -> io::Result<()> {
    let mut input = Vec::new();
    while stream.read_buf(&mut input).await? > 0 {
        while let Ok(Some((command, len))) = decode(&input) {
            input.drain(..len);
            stream.write_all(&answer(&command)).await?;
        }
    }
    Ok(())
}

fn answer(command: &Value) -> Vec<u8> {
    let words = command.as_list().unwrap_or_default().iter().take(2).filter_map(Value::as_text);
    let words: Vec<String> = words.map(str::to_lowercase).collect();
    match Vec::from_iter(words.iter().map(String::as_str))[..] {
        ["ping"] => b"+PONG\r\n".into(),
        ["replconf", "ack"] => Vec::new(),
        ["replconf", "listening-port" | "ip-address" | "capa"] => b"+OK\r\n".into(),
        ["replconf", _] => b"-ERR Unrecognized REPLCONF option\r\n".into(),
        ["cluster", "myid" | "info"] => b"-ERR This instance has cluster support disabled\r\n".into(),
        ["psync", _] => {
            let (mut writer, mut file) = (RdbWriter::new(Format::default()), Vec::new());
            writer.header(&[], &mut file);
            writer.finish(&mut file);
            [format!("+FULLRESYNC {} 0\r\n${}\r\n", "5".repeat(40), file.len()).into_bytes(), file].concat()
        }
        // The cluster's clients are not to write here.
        _ => b"-LOADING Redis is loading the dataset in memory\r\n".into(),
    }
}
