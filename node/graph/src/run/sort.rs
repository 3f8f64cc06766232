//! ORDER BY. Equal rows keep their order. Under LIMIT only about twice as many rows as are wanted wait at a time.

use super::rows::Rows;
use super::steps::{Input, tell_limit};
use super::{Flow, Reader, Row, Sink};
use crate::Result;
use crate::check::program::{Live, Place, Slice};
use crate::value::{Value, sorted_places};

impl<'q> Reader<'_, 'q> {
    #[inline(never)]
    pub(super) fn sort(
        &self,
        keys: &[(Place, bool)],
        live: &Live,
        slice: &'q Slice,
        input: Input<'_, 'q>,
        row: &mut Row,
        sink: Sink,
    ) -> Flow {
        let wanted = self.wanted(slice, row)?;
        if wanted.is_empty() {
            return Ok(());
        }
        tell_limit(input.steps, wanted.end, row);
        let mut places: Vec<Place> = keys.iter().map(|&(place, _)| place).collect();
        self.spend(live.places.len() * keys.len())?;
        let others = self.execution.program.live(live).into_iter();
        places.extend(others.filter(|place| keys.iter().all(|(key, _)| key != place)));
        let (mut rows, mut is_cut) = (Rows::new(places, self.cx.work), false);
        self.rows(input, row, &mut |row| {
            // After a cut the wanted rows stand first, in their order.
            if is_cut
                && !self.is_before(keys, keys.iter().map(|&(key, _)| &row[key]), rows.get(wanted.end - 1))?
            {
                return Ok(());
            }
            rows.push(row)?;
            if rows.len / 2 > wanted.end {
                rows.keep(&self.sorted(keys, &rows)?[..wanted.end])?;
                is_cut = true;
            }
            Ok(())
        })?;
        rows.give(&mut self.sorted(keys, &rows)?.into_iter().take(wanted.end).skip(wanted.start), row, sink)
    }

    #[inline]
    fn is_before<'v>(
        &self,
        keys: &[(Place, bool)],
        a: impl Iterator<Item = &'v Value>,
        b: &[Value],
    ) -> Result<bool> {
        for ((&(_, is_descending), a), b) in keys.iter().zip(a).zip(b) {
            self.spend(15 + a.bytes() / 16)?;
            let order = a.order(b);
            if order.is_ne() {
                return Ok(order.is_lt() != is_descending);
            }
        }
        Ok(false)
    }

    /// The numbers of the rows.
    fn sorted(&self, keys: &[(Place, bool)], rows: &Rows) -> Result<Vec<usize>> {
        sorted_places(rows.len, |a, b| self.is_before(keys, rows.get(a).iter(), rows.get(b)))
    }
}
