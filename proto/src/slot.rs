//! Hash slots: CRC16 (XMODEM) of the key or of its `{tag}`, modulo 16384. Follows the Redis Cluster specification.

use rkyv::{Archive, Deserialize, Serialize};
use std::fmt;

/// One of the 16384 hash slots.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Slot(u16);

impl Slot {
    pub const COUNT: usize = 16384;

    /// `None` when the number is not below [`Slot::COUNT`].
    pub const fn new(number: u16) -> Option<Slot> {
        if (number as usize) < Slot::COUNT { Some(Slot(number)) } else { None }
    }

    /// The slot of a key: of its first non-empty `{tag}` if it has one.
    #[inline]
    pub fn of_key(key: &[u8]) -> Slot {
        Slot(crc16(hash_tag(key)) & (Slot::COUNT as u16 - 1))
    }

    /// The slot of a text's first non-empty `{tag}`, if it has one.
    pub fn of_tag(text: &[u8]) -> Option<Slot> {
        let tag = hash_tag(text);
        (tag.len() < text.len()).then(|| Slot(crc16(tag) & (Slot::COUNT as u16 - 1)))
    }

    /// A text that hashes to this slot. The checksum is linear: which of a letter's bits are turned over in a text decides
    /// which bits of its slot are, whatever the others are.
    pub fn tag(self) -> [u8; 6] {
        let mut tag = *b"pppppp";
        let mut wanted = Slot::of_key(&tag).0 ^ self.0;
        // What turning some letters' bits over does to the slot, each with a highest bit of its own.
        let mut basis: [Option<(u16, [u8; 6])>; 14] = [None; 14];
        for letter in 0..tag.len() * 3 {
            let mut turned = [0; 6];
            turned[letter / 3] = 1 << (letter % 3);
            let mut effect = crc16(&turned) & (Slot::COUNT as u16 - 1);
            while effect != 0 {
                let highest = effect.ilog2() as usize;
                let Some((other, letters)) = basis[highest] else {
                    basis[highest] = Some((effect, turned));
                    break;
                };
                effect ^= other;
                turned.iter_mut().zip(letters).for_each(|(a, b)| *a ^= b);
            }
        }
        while wanted != 0 {
            let (effect, letters) = basis[wanted.ilog2() as usize].expect("the letters span all slots");
            wanted ^= effect;
            tag.iter_mut().zip(letters).for_each(|(a, b)| *a ^= b);
        }
        tag
    }

    #[inline]
    pub const fn number(self) -> u16 {
        self.0
    }
    #[inline]
    pub const fn index(self) -> usize {
        // What the compiler cannot know: it is below the count. So arrays by slot need no check.
        self.0 as usize % Slot::COUNT
    }
    pub fn all() -> impl DoubleEndedIterator<Item = Slot> + ExactSizeIterator {
        (0..Slot::COUNT as u16).map(Slot)
    }
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
impl fmt::Debug for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Slots from `first` to `last`, both included.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct SlotRange {
    pub first: Slot,
    pub last: Slot,
}

impl SlotRange {
    /// `None` when `first` is after `last`.
    pub fn new(first: Slot, last: Slot) -> Option<SlotRange> {
        (first <= last).then_some(SlotRange { first, last })
    }
    pub fn iter(self) -> impl Iterator<Item = Slot> {
        (self.first.0..=self.last.0).map(Slot)
    }
    pub fn contains(self, slot: Slot) -> bool {
        self.first <= slot && slot <= self.last
    }
    /// The fewest ranges that cover an ascending sequence of slots.
    pub fn compact(slots: impl IntoIterator<Item = Slot>) -> Vec<SlotRange> {
        let mut ranges: Vec<SlotRange> = Vec::new();
        for slot in slots {
            match ranges.last_mut() {
                Some(range) if range.last.0 + 1 == slot.0 => range.last = slot,
                _ => ranges.push(SlotRange { first: slot, last: slot }),
            }
        }
        ranges
    }
    /// As `0-99 200`.
    pub fn list(ranges: &[SlotRange]) -> String {
        ranges.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
    }
}

impl fmt::Display for SlotRange {
    /// As CLUSTER NODES writes it: `5` or `0-5460`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.first == self.last {
            write!(f, "{}", self.first)
        } else {
            write!(f, "{}-{}", self.first, self.last)
        }
    }
}

#[inline(always)] // without a tag the call costs as much as the search
fn hash_tag(key: &[u8]) -> &[u8] {
    // Most keys are short and have none: three instructions per eight bytes beat a call.
    const SHORT: usize = 64;
    if key.len() <= SHORT && !has_open_brace(key) {
        return key;
    }
    find_hash_tag(key)
}

fn find_hash_tag(key: &[u8]) -> &[u8] {
    let Some(open) = memchr::memchr(b'{', key) else { return key };
    match memchr::memchr(b'}', &key[open + 1..]) {
        Some(0) | None => key,
        Some(len) => &key[open + 1..open + 1 + len],
    }
}

/// Whether any byte is `{`.
#[inline(always)]
fn has_open_brace(bytes: &[u8]) -> bool {
    const ONES: u64 = 0x0101_0101_0101_0101;
    let is_in = |word: u64| {
        let x = word ^ (ONES * b'{' as u64);
        x.wrapping_sub(ONES) & !x & (ONES << 7) != 0
    };
    let Some(last) = bytes.last_chunk() else { return is_in(short_word(bytes)) };
    // The last eight bytes may overlap with the chunk before them.
    let (chunks, _) = bytes[..bytes.len() - 1].as_chunks();
    is_in(u64::from_ne_bytes(*last)) || chunks.iter().any(|chunk| is_in(u64::from_ne_bytes(*chunk)))
}

/// CRC16 with polynomial 0x1021, initial value 0. Eight bytes a step: measured 3.4 ns against 14.4 for 16 bytes.
#[inline(always)] // of a usual key it is hardly more than a call
pub fn crc16(bytes: &[u8]) -> u16 {
    let (head, chunks) = bytes.as_rchunks::<8>();
    // Zeros in front change nothing: what is left over goes first, as a whole step.
    let mut crc = if head.is_empty() { 0 } else { crc16_step(0, &padded(bytes, head)) };
    for c in chunks {
        crc = crc16_step(crc, c);
    }
    crc
}

/// The first bytes, fewer than eight, behind zeros.
#[inline]
fn padded(bytes: &[u8], head: &[u8]) -> [u8; 8] {
    let first = bytes.first_chunk().map_or_else(|| short_word(head), |first| u64::from_le_bytes(*first));
    (first << (8 * (8 - head.len()))).to_le_bytes()
}

/// Fewer than eight bytes, the first lowest. They are read in parts that overlap: a copy would be a call.
#[inline]
fn short_word(bytes: &[u8]) -> u64 {
    let word = |four: &[u8; 4]| u64::from(u32::from_le_bytes(*four));
    let byte = |at: usize| u64::from(bytes[at]) << (8 * at);
    match (bytes.first_chunk(), bytes.last_chunk(), bytes.len()) {
        (Some(first), Some(last), len) => word(first) | word(last) << (8 * (len - 4)),
        (.., 0) => 0,
        (.., len) => byte(0) | byte(len / 2) | byte(len - 1),
    }
}

#[inline]
fn crc16_step(crc: u16, c: &[u8; 8]) -> u16 {
    CRC[7][(c[0] ^ (crc >> 8) as u8) as usize]
        ^ CRC[6][(c[1] ^ crc as u8) as usize]
        ^ CRC[5][c[2] as usize]
        ^ CRC[4][c[3] as usize]
        ^ CRC[3][c[4] as usize]
        ^ CRC[2][c[5] as usize]
        ^ CRC[1][c[6] as usize]
        ^ CRC[0][c[7] as usize]
}

static CRC: [[u16; 256]; 8] = crc_tables();

const fn crc_tables() -> [[u16; 256]; 8] {
    let mut tables = [[0u16; 256]; 8];
    let mut byte = 0;
    while byte < 256 {
        let mut crc = (byte as u16) << 8;
        let mut bit = 0;
        while bit < 8 {
            crc = if crc & 0x8000 != 0 { (crc << 1) ^ 0x1021 } else { crc << 1 };
            bit += 1;
        }
        tables[0][byte] = crc;
        byte += 1;
    }
    let mut table = 1;
    while table < 8 {
        let mut byte = 0;
        while byte < 256 {
            let crc = tables[table - 1][byte];
            tables[table][byte] = (crc << 8) ^ tables[0][(crc >> 8) as usize];
            byte += 1;
        }
        table += 1;
    }
    tables
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crc16_check_value() {
        assert_eq!(crc16(b"123456789"), 0x31C3);
    }

    #[test]
    fn crc16_agrees_with_the_bytewise_form() {
        let bytes: Vec<u8> = (0..200u32).map(|i| (i * 37 + 11) as u8).collect();
        for len in 0..bytes.len() {
            let slow = bytes[..len]
                .iter()
                .fold(0u16, |crc, &b| (crc << 8) ^ CRC[0][((crc >> 8) as u8 ^ b) as usize]);
            assert_eq!(crc16(&bytes[..len]), slow, "length {len}");
        }
    }

    #[test]
    fn slots_as_redis_computes_them() {
        assert_eq!(Slot::of_key(b"foo").number(), 12182);
        assert_eq!(Slot::of_key(b"{user1000}.following"), Slot::of_key(b"user1000"));
        assert_eq!(Slot::of_key(b"foo{}{bar}"), Slot(crc16(b"foo{}{bar}") & 16383));
        assert_eq!(Slot::of_key(b"foo{{bar}}zap"), Slot::of_key(b"{bar"));
        assert_eq!(Slot::of_key(b"foo{bar}{zap}"), Slot::of_key(b"bar"));
    }

    #[test]
    fn a_brace_is_found_at_every_place_of_a_short_key() {
        for len in 0..20 {
            assert!(!has_open_brace(&vec![b'z'; len]), "length {len}");
            for at in 0..len {
                let mut key = vec![b'z'; len];
                key[at] = b'{';
                assert!(has_open_brace(&key), "place {at} of {len}");
            }
        }
    }

    #[test]
    fn every_slot_has_a_tag_of_letters() {
        for slot in Slot::all() {
            let tag = slot.tag();
            assert_eq!(Slot::of_key(&tag), slot);
            assert!(tag.iter().all(|c| (b'p'..=b'w').contains(c)), "{tag:?}");
        }
        assert_eq!(Slot::of_tag(b"0-{foo}-0"), Some(Slot::of_key(b"foo")));
        assert_eq!((Slot::of_tag(b"foo"), Slot::of_tag(b"{}")), (None, None));
    }

    #[test]
    fn ranges_are_compact() {
        let slots = [0, 1, 2, 5, 7, 8].map(|n| Slot::new(n).unwrap());
        let text: Vec<String> = SlotRange::compact(slots).iter().map(|r| r.to_string()).collect();
        assert_eq!(text, ["0-2", "5", "7-8"]);
    }
}
