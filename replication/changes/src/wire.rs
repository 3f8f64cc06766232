//! Numbers as LEB128, and strings with their length before them.

use crate::Damaged;
use proto::Slot;

#[inline]
pub(crate) fn push_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

#[inline]
pub(crate) fn push_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    push_number(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// The bytes that are not read yet.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    #[inline]
    pub fn number<T: TryFrom<u64>>(&mut self) -> Result<T, Damaged> {
        let mut number = 0;
        for (place, byte) in self.0.iter().enumerate().take(10) {
            number |= u64::from(byte & 0x7f) << (7 * place);
            if *byte < 0x80 {
                self.0 = &self.0[place + 1..];
                return number.try_into().map_err(|_| Damaged);
            }
        }
        Err(Damaged)
    }

    /// The number of an entry, or a count of entries. Adding to it cannot overflow.
    pub fn entry_number(&mut self) -> Result<u64, Damaged> {
        let number = self.number()?;
        if number < 1 << 62 { Ok(number) } else { Err(Damaged) }
    }

    #[inline]
    pub fn bytes(&mut self) -> Result<&'a [u8], Damaged> {
        let len = self.number()?;
        self.0.split_off(..len).ok_or(Damaged)
    }

    pub fn slot(&mut self) -> Result<Slot, Damaged> {
        Slot::new(self.number()?).ok_or(Damaged)
    }

    /// Reads items up to the end. The caller stops at the first error.
    pub fn items<T>(
        mut self,
        read: impl Fn(&mut Reader<'a>) -> Result<T, Damaged>,
    ) -> impl Iterator<Item = Result<T, Damaged>> {
        std::iter::from_fn(move || (!self.0.is_empty()).then(|| read(&mut self)))
    }
}
