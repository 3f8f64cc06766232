//! `--latency` and `--latency-history`: the round trip of PING.

use super::probe::Probe;
use super::{Result, print};
use crate::format::Style;
use std::time::{Duration, Instant};

/// All as in redis-cli.
const PING_EACH: Duration = Duration::from_millis(10);
const SPAN: Duration = Duration::from_secs(1);
const HISTORY_SPAN: Duration = Duration::from_secs(15);

/// For a person it has no end. For a script it prints one line after `span`.
pub(super) fn run(mut probe: Probe, span: Option<Duration>, style: Style) -> Result<()> {
    if style == Style::Typed {
        return show(&mut probe, Duration::MAX, style);
    }
    let (start, mut samples) = (Instant::now(), Samples::default());
    loop {
        samples.add(probe.ask("PING")?.round_trip);
        if start.elapsed() >= span.unwrap_or(SPAN) {
            return print(samples.text(style));
        }
        std::thread::sleep(PING_EACH);
    }
}

pub(super) fn history(mut probe: Probe, span: Option<Duration>, style: Style) -> Result<()> {
    loop {
        let start = Instant::now();
        show(&mut probe, span.unwrap_or(HISTORY_SPAN), style)?;
        print(format!(" -- {:.2} seconds range\n", start.elapsed().as_secs_f64()))?;
    }
}

/// Prints the figures after each sample of one span.
fn show(probe: &mut Probe, span: Duration, style: Style) -> Result<()> {
    let (start, mut samples) = (Instant::now(), Samples::default());
    while samples.count == 0 || start.elapsed() < span {
        samples.add(probe.insist("PING")?.round_trip);
        print(samples.text(style))?;
        std::thread::sleep(PING_EACH);
    }
    Ok(())
}

#[derive(Default)]
struct Samples {
    min: Duration,
    max: Duration,
    sum: Duration,
    count: u64,
}

impl Samples {
    fn add(&mut self, time: Duration) {
        self.min = if self.count == 0 { time } else { self.min.min(time) };
        self.max = self.max.max(time);
        self.sum += time;
        self.count += 1;
    }

    /// In ms. The bounds are whole numbers, rounded outwards so that the average lies between them.
    fn text(&self, style: Style) -> String {
        let (min, max, count) = (self.min.as_millis(), self.max.as_micros().div_ceil(1000), self.count);
        let avg = self.sum.as_secs_f64() * 1000.0 / count as f64;
        match style {
            // Each replaces the one before it on its line.
            Style::Typed => format!("\x1b[0G\x1b[2Kmin: {min}, max: {max}, avg: {avg:.2} ({count} samples)"),
            Style::Raw => format!("{min} {max} {avg:.2} {count}\n"),
            Style::Csv => format!("{min},{max},{avg:.2},{count}\n"),
            Style::Json | Style::QuotedJson => {
                format!("{{\"min\": {min}, \"max\": {max}, \"avg\": {avg:.2}, \"count\": {count}}}\n")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_average_lies_between_the_bounds() {
        let mut samples = Samples::default();
        [1200, 1400, 2200].into_iter().for_each(|us| samples.add(Duration::from_micros(us)));
        assert_eq!(samples.text(Style::Csv), "1,3,1.60,3\n");
    }
}
