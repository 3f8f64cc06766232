//! The text of a floating point number, as Redis 7.2 and later write it.

/// The fewest digits that read back as the same number, with an exponent where plain digits would be many.
pub struct Shortest {
    bytes: [u8; 32],
    len: usize,
}

impl Shortest {
    pub fn of(value: f64) -> Shortest {
        let mut text = Shortest { bytes: [0; 32], len: 0 };
        if value.is_sign_negative() && !value.is_nan() {
            text.push(b"-");
        }
        match value.abs() {
            0.0 => text.push(b"0"),
            f64::INFINITY => text.push(b"inf"),
            value if value.is_nan() => text.push(b"nan"),
            value => text.push_positive(value),
        }
        text
    }

    pub fn as_str(&self) -> &str {
        std::str::from_utf8(self.as_bytes()).expect("it is ASCII")
    }
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes[..self.len]
    }

    fn push(&mut self, bytes: &[u8]) {
        self.bytes[self.len..][..bytes.len()].copy_from_slice(bytes);
        self.len += bytes.len();
    }

    fn push_positive(&mut self, value: f64) {
        const ZEROS: &[u8] = b"00000000";
        let mut buffer = ryu::Buffer::new();
        let text = buffer.format_finite(value).as_bytes();
        let point = text.iter().position(|c| *c == b'.');
        // Nearly all scores.
        if point
            .is_some_and(|point| (2..=7).contains(&(text.len() - point)) && !text[point..].contains(&b'e'))
            && !text.ends_with(b"0")
        {
            return self.push(text);
        }
        let end = text.iter().position(|c| *c == b'e').unwrap_or(text.len());
        let power: i32 =
            text.get(end + 1..).and_then(|power| std::str::from_utf8(power).ok()?.parse().ok()).unwrap_or(0);
        let mut all = Shortest { bytes: [0; 32], len: 0 };
        text[..end].split(|c| *c == b'.').for_each(|part| all.push(part));
        let all = all.as_bytes();
        let first = all.iter().position(|c| *c != b'0').expect("it is not zero");
        let digits = &all[first..=all.iter().rposition(|c| *c != b'0').expect("it is not zero")];
        // The power of ten of the first digit, and of the last one.
        let exponent = power + point.unwrap_or(end) as i32 - first as i32 - 1;
        let shift = exponent - digits.len() as i32 + 1;
        if (0..8).contains(&shift) {
            self.push(digits);
            self.push(&ZEROS[..shift as usize]);
        } else if shift < 0 && (shift > -7 || exponent.abs() < 4) {
            let (whole, fraction) = digits.split_at((exponent + 1).max(0) as usize);
            self.push(if whole.is_empty() { b"0" } else { whole });
            self.push(b".");
            self.push(&ZEROS[..(-exponent - 1).max(0) as usize]);
            self.push(fraction);
        } else {
            self.push(&digits[..1]);
            if digits.len() > 1 {
                self.push(b".");
                self.push(&digits[1..]);
            }
            self.push(if exponent < 0 { b"e" } else { b"e+" });
            self.push(itoa::Buffer::new().format(exponent).as_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_number_reads_back_the_same() {
        let mut bits = 1u64;
        for round in 0..200_000 {
            bits = bits.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
            let everyday = (bits >> (11 + round % 50)) as f64 / 10f64.powi(round % 23);
            for value in [f64::from_bits(bits), everyday].into_iter().filter(|value| !value.is_nan()) {
                assert_eq!(
                    Shortest::of(value).as_str().parse::<f64>().map(f64::to_bits),
                    Ok(value.to_bits())
                );
            }
        }
    }
}
