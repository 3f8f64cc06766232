//! Clients of the simulated cluster: they find their node by redirects, and give up on a node that does not answer.

use proto::resp::{Value, decode, encode_command};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::IpAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use turmoil::net::TcpStream;

pub const PORT: u16 = 6379;
/// Longest wait for one answer. turmoil's streams may swallow bytes for ever.
pub const PATIENCE: Duration = Duration::from_millis(1500);
const REDIRECTS_MAX: usize = 5;

/// What is known of a command's outcome.
#[derive(Clone, PartialEq, Debug)]
pub enum Answer {
    Reply(Value),
    /// It may have been carried out or not.
    Unknown,
}

/// A client with one connection per node.
pub struct Client {
    nodes: Vec<IpAddr>,
    links: BTreeMap<IpAddr, TcpStream>,
    /// Where the last command of a key's slot was answered.
    owners: BTreeMap<u16, IpAddr>,
}

impl Client {
    pub fn new(nodes: Vec<IpAddr>) -> Client {
        Client { nodes, links: BTreeMap::new(), owners: BTreeMap::new() }
    }

    /// Sends a command to one node.
    pub async fn ask(&mut self, node: IpAddr, words: &[&str]) -> Answer {
        self.pipeline(node, &[words])
            .await
            .and_then(|mut all| all.pop())
            .map_or(Answer::Unknown, Answer::Reply)
    }

    /// Sends commands to one node, all at once. `None`: each may have been carried out or not.
    pub async fn pipeline(&mut self, node: IpAddr, commands: &[&[&str]]) -> Option<Vec<Value>> {
        self.pipeline_bytes(node, commands).await
    }

    /// As [`Client::pipeline`], with words that need not be text.
    pub(crate) async fn pipeline_bytes(
        &mut self,
        node: IpAddr,
        commands: &[&[impl AsRef<[u8]>]],
    ) -> Option<Vec<Value>> {
        let replies =
            tokio::time::timeout(PATIENCE, self.exchange(node, commands)).await.ok().and_then(Result::ok);
        if replies.is_none() {
            self.links.remove(&node);
        }
        replies
    }

    async fn exchange(
        &mut self,
        node: IpAddr,
        commands: &[&[impl AsRef<[u8]>]],
    ) -> std::io::Result<Vec<Value>> {
        let stream = match self.links.entry(node) {
            Entry::Occupied(link) => link.into_mut(),
            Entry::Vacant(place) => place.insert(TcpStream::connect((node, PORT)).await?),
        };
        let mut request = Vec::new();
        commands.iter().for_each(|words| encode_command(words, &mut request));
        stream.write_all(&request).await?;
        let mut replies = Vec::new();
        read_replies(stream, commands.len(), &mut replies).await?;
        Ok(replies)
    }

    /// Sends a command about `key` to whoever owns it; gives the answer and who gave it.
    pub async fn keyed(&mut self, key: &str, words: &[&str], pick: u64) -> (Answer, IpAddr) {
        let slot = proto::Slot::of_key(key.as_bytes()).number();
        let fallback = self.nodes[(pick % self.nodes.len() as u64) as usize];
        let mut node = self.owners.get(&slot).copied().unwrap_or(fallback);
        for _ in 0..REDIRECTS_MAX {
            let answer = self.ask(node, words).await;
            match &answer {
                Answer::Reply(Value::Error(error)) if error.starts_with("MOVED ") => {
                    let to =
                        error.rsplit(' ').next().and_then(|a| a.rsplit_once(':')).map(|(ip, _)| ip.parse());
                    match to {
                        Some(Ok(ip)) => node = ip,
                        _ => return (answer, node),
                    }
                    self.owners.insert(slot, node);
                }
                Answer::Reply(value) if !value.is_error() => {
                    self.owners.insert(slot, node);
                    return (answer, node);
                }
                _ => {
                    self.owners.remove(&slot);
                    return (answer, node);
                }
            }
        }
        (Answer::Unknown, node)
    }
}

/// Reads until there are `count` replies. Those that came before an error are kept.
pub async fn read_replies(
    stream: &mut TcpStream,
    count: usize,
    replies: &mut Vec<Value>,
) -> std::io::Result<()> {
    let (mut input, mut chunk) = (Vec::new(), [0u8; 4096]);
    while replies.len() < count {
        match decode(&input) {
            Ok(Some((value, len))) => {
                replies.push(value);
                input.drain(..len);
            }
            _ => match stream.read(&mut chunk).await? {
                0 => return Err(std::io::ErrorKind::UnexpectedEof.into()),
                n => input.extend_from_slice(&chunk[..n]),
            },
        }
    }
    Ok(())
}
