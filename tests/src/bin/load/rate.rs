//! The open loop: commands at times that do not wait for replies.

use crate::disturber::Disturber;
use crate::fill::reply_len;
use crate::link::{Clocks, Link, Poll, Received};
use crate::robbed::{self, Judge};
use crate::template::{Rng, Template};
use hdrhistogram::Histogram;
use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant};

pub struct Plan {
    pub port: u16,
    pub per_second: u64,
    pub seconds: u64,
    pub connections: usize,
    /// The CPU of the server, where it is to be watched.
    pub watched: Option<usize>,
}

/// Commands in progress at most; a server that falls so far behind does not carry the rate.
const UNDER_WAY_MAX: usize = 2_000_000;
/// Not counted at the start.
const WARM_UP_NS: u64 = 500_000_000;
const GRACE: Duration = Duration::from_secs(30);

pub fn rate(
    plan: &Plan,
    templates: &[Template],
    disturbers: Vec<(Duration, Vec<Template>)>,
    mut rng: Rng,
) -> io::Result<()> {
    let clients = (0..plan.connections.max(1)).map(|_| Client::connect(plan.port));
    let mut clients = clients.collect::<io::Result<Vec<_>>>()?;
    let poll = Poll::new(clients.iter().map(|client| &client.link))?;
    let expected = (plan.per_second * (plan.seconds + 2)) as usize;
    let start = Instant::now();
    let clocks = Clocks::compare(start);
    let mut run = Run::new(expected, clocks, Judge::start(plan.watched, clocks)?);
    let mut others = Vec::new();
    for (pause, commands) in disturbers {
        // Spread, so that they do not all begin together.
        let begin_at = start + Duration::from_nanos(WARM_UP_NS) + pause * (others.len() as u32 + 1) / 2;
        others.push(Disturber::new(plan.port, commands, pause, begin_at)?);
    }
    let end = plan.seconds * 1_000_000_000 + WARM_UP_NS;
    let mean_gap = 1e9 / plan.per_second.max(1) as f64;
    let mut schedule = Schedule { templates, clocks, end, mean_gap, due: 0.0, sent: 0, scratch: Vec::new() };
    let (mut chunk, mut big) = (vec![0; 16 * 1024], vec![0; 64 * 1024]);
    loop {
        let now = schedule.go_on(&mut clients, &mut rng, &mut run)?;
        for &at in poll.ready()?.iter() {
            run.receive(&mut clients[at], &mut chunk)?;
            // What is due does not wait until all have been read.
            schedule.go_on(&mut clients, &mut rng, &mut run)?;
        }
        let under_way = schedule.sent - run.answered;
        run.judge.waits(under_way > 0);
        let is_over = now >= end;
        if is_over {
            clients.iter_mut().try_for_each(|client| client.link.write())?;
        }
        let at = start + Duration::from_nanos(now);
        for other in others.iter_mut().filter(|o| !is_over || o.is_running) {
            other.step(at, &mut rng, &mut big)?;
        }
        if under_way as usize > UNDER_WAY_MAX {
            return Err(io::Error::other("the server does not carry this rate"));
        }
        if is_over && under_way == 0 && others.iter().all(|o| !o.is_running) {
            break;
        }
        if is_over && now > end + GRACE.as_nanos() as u64 {
            return Err(io::Error::other("replies are missing"));
        }
    }
    clocks.check()?;
    run.report(templates.len(), &others);
    Ok(())
}

/// A client of the open loop.
struct Client {
    link: Link,
    input: Vec<u8>,
    /// When each unanswered command was meant to be sent, and was sent, in ns since the start; and its template.
    intended: VecDeque<(u64, u64, usize)>,
}

impl Client {
    fn connect(port: u16) -> io::Result<Client> {
        Ok(Client { link: Link::connect(port)?, input: Vec::new(), intended: VecDeque::new() })
    }
}

/// What is to be sent, and when.
struct Schedule<'a> {
    templates: &'a [Template],
    clocks: Clocks,
    /// In ns since the start, as all of these.
    end: u64,
    mean_gap: f64,
    /// When the next command is.
    due: f64,
    sent: u64,
    scratch: Vec<u8>,
}

impl Schedule<'_> {
    /// Sends what is due by now, and returns the time.
    fn go_on(&mut self, clients: &mut [Client], rng: &mut Rng, run: &mut Run) -> io::Result<u64> {
        loop {
            let (now, due) = (self.clocks.now(), self.due as u64);
            run.judge.turned(now);
            if due > now || due >= self.end {
                return Ok(now);
            }
            let client = &mut clients[(self.sent % clients.len() as u64) as usize];
            let template = (self.sent % self.templates.len() as u64) as usize;
            self.templates[template].encode(self.sent, rng, &mut self.scratch, &mut client.link.out);
            client.intended.push_back((due, now, template));
            client.link.write()?;
            self.sent += 1;
            // Exponential gaps: arrivals of clients that know nothing of each other.
            let uniform = (rng.below(1 << 40) as f64 + 0.5) / (1u64 << 40) as f64;
            self.due += -uniform.ln() * self.mean_gap;
        }
    }
}

/// What the open loop has seen.
struct Run {
    /// When each command was meant to be sent, and how much later it was and the reply came, in ns.
    answers: Vec<Answer>,
    answered: u64,
    errors: u64,
    judge: Judge,
    clocks: Clocks,
}

#[derive(Clone, Copy)]
struct Answer {
    due: u64,
    sent_after: u64,
    answered_after: u64,
    template: usize,
}

impl Run {
    /// Room for `expected` answers is touched ahead: a first touch of a page may take a millisecond.
    fn new(expected: usize, clocks: Clocks, judge: Judge) -> Run {
        let mut answers = vec![Answer { due: 1, sent_after: 1, answered_after: 1, template: 1 }; expected];
        answers.clear();
        Run { answers, answered: 0, errors: 0, judge, clocks }
    }

    fn receive(&mut self, client: &mut Client, chunk: &mut [u8]) -> io::Result<()> {
        client.link.write()?;
        let Some(Received { bytes, came_at }) = client.link.read(chunk)? else { return Ok(()) };
        let came_at = match came_at {
            Some(time) => self.clocks.since_start(time),
            None => self.clocks.now(),
        };
        self.judge.heard();
        client.input.extend_from_slice(bytes);
        let mut at = 0;
        while let Some(len) = reply_len(&client.input[at..]) {
            self.errors += (client.input[at] == b'-') as u64;
            at += len;
            let (due, sent, template) =
                client.intended.pop_front().ok_or_else(|| io::Error::other("a reply to nothing"))?;
            self.answered += 1;
            if due >= WARM_UP_NS {
                let (sent_after, answered_after) = (sent - due, came_at.saturating_sub(sent));
                self.answers.push(Answer { due, sent_after, answered_after, template });
            }
        }
        client.input.drain(..at);
        Ok(())
    }

    fn report(self, templates: usize, others: &[Disturber]) {
        let left_out = self.judge.end();
        let (mut all, mut counted, mut late) = (histogram(), histogram(), histogram());
        let mut by_template = vec![histogram(); templates];
        for answer in &self.answers {
            all.saturating_record(answer.answered_after.max(1));
            if !robbed::holds(&left_out, answer.due) {
                counted.saturating_record(answer.answered_after.max(1));
                by_template[answer.template].saturating_record(answer.answered_after.max(1));
                late.saturating_record(answer.sent_after.max(1));
            }
        }
        let us = |h: &Histogram<u64>, q: f64| h.value_at_quantile(q) as f64 / 1e3;
        print!(
            "{{\"sent\": {}, \"errors\": {}, \"p50_us\": {:.1}, \"p99_us\": {:.1}, \"p999_us\": {:.1}, \
             \"max_us\": {:.1}, \"late_p999_us\": {:.1}, \"all_p999_us\": {:.1}, \"robbed\": {:.4}, \"disturbers\": [",
            self.answered,
            self.errors,
            us(&counted, 0.5),
            us(&counted, 0.99),
            us(&counted, 0.999),
            counted.max() as f64 / 1e3,
            us(&late, 0.999),
            us(&all, 0.999),
            1.0 - counted.len() as f64 / all.len().max(1) as f64,
        );
        for (i, o) in others.iter().enumerate() {
            let comma = if i == 0 { "" } else { ", " };
            let ms = o.longest.as_secs_f64() * 1e3;
            print!("{comma}{{\"done\": {}, \"errors\": {}, \"longest_ms\": {ms:.1}}}", o.done, o.errors);
        }
        let p99: Vec<f64> = by_template.iter().map(|times| us(times, 0.99)).collect();
        println!("], \"p99_us_by_template\": {p99:.1?}}}");
    }
}

fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, 600_000_000_000, 3).expect("bounds in order")
}
