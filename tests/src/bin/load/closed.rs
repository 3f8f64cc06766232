//! The closed loop: each connection sends a pipeline, and the next one when that is answered.

use crate::fill::reply_len;
use crate::link::{Link, Poll};
use crate::template::{Rng, Template};
use std::io;
use std::time::{Duration, Instant};

pub struct Plan {
    pub port: u16,
    pub time: Duration,
    pub connections: usize,
    pub pipeline: usize,
}

struct Client {
    link: Link,
    input: Vec<u8>,
    waiting: usize,
    sent_at: Instant,
}

/// Each command is of a template that is drawn from `templates`.
pub fn closed(plan: &Plan, templates: &[Template], mut rng: Rng) -> io::Result<()> {
    let connect = |_| {
        Ok(Client { link: Link::connect(plan.port)?, input: Vec::new(), waiting: 0, sent_at: Instant::now() })
    };
    let mut clients = (0..plan.connections).map(connect).collect::<io::Result<Vec<_>>>()?;
    let poll = Poll::new(clients.iter().map(|client| &client.link))?;
    let (mut sent, mut errors, mut longest) = (0, 0, Duration::ZERO);
    let (start, mut scratch, mut chunk) = (Instant::now(), Vec::new(), vec![0; 64 * 1024]);
    let mut ready: Vec<usize> = (0..clients.len()).collect();
    loop {
        for at in ready {
            let client = &mut clients[at];
            errors += client.receive(&mut chunk)?;
            if client.waiting > 0 {
                continue;
            }
            let now = Instant::now();
            longest = longest.max(now - client.sent_at);
            if now - start < plan.time {
                for _ in 0..plan.pipeline {
                    let template = &templates[rng.below(templates.len() as u64) as usize];
                    template.encode(sent, &mut rng, &mut scratch, &mut client.link.out);
                    sent += 1;
                }
                (client.waiting, client.sent_at) = (plan.pipeline, now);
                client.link.write()?;
            }
        }
        if clients.iter().all(|client| client.waiting == 0) {
            break;
        }
        clients.iter_mut().try_for_each(|client| client.link.write())?;
        ready = poll.ready()?;
    }
    let (seconds, longest_ms) = (start.elapsed().as_secs_f64(), longest.as_secs_f64() * 1e3);
    println!(
        "{{\"sent\": {sent}, \"errors\": {errors}, \"seconds\": {seconds:.4}, \"longest_ms\": {longest_ms:.1}}}"
    );
    Ok(())
}

impl Client {
    /// Takes the replies that have come. Returns how many of them are errors, or nil.
    fn receive(&mut self, chunk: &mut [u8]) -> io::Result<u64> {
        let Some(received) = self.link.read(chunk)? else { return Ok(0) };
        self.input.extend_from_slice(received.bytes);
        let (mut at, mut errors) = (0, 0);
        while let Some(len) = reply_len(&self.input[at..]) {
            errors += u64::from(matches!(self.input[at..], [b'-', ..] | [b'$', b'-', ..]));
            self.waiting -= 1;
            at += len;
        }
        self.input.drain(..at);
        Ok(errors)
    }
}
