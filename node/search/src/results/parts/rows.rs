//! Parts of FT.AGGREGATE. Each node lets its rows go as far as they can go by themselves: into groups, or to the first step that counts
//! or sorts all rows. Who joins the parts goes on from there.

use crate::error::{Error, Result};
use crate::matching::documents::Documents;
use crate::matching::matches::Matches;
use crate::matching::query_work::QueryWork;
use crate::results::aggregate::Aggregate;
use crate::results::groups::{Group, Groups};
use crate::results::reduce::State;
use crate::results::rows::{Gathered, Item, Prepared, Ready, Rows, Run};
use crate::value::codec::{BROKEN, Reader, put_bytes, put_fields, put_float, put_len, put_option, put_value};
use crate::work::check_memory;

impl Prepared {
    /// The first step that one node cannot do alone; behind the last if it can do all.
    fn cut(&self, matches: &Matches) -> usize {
        if matches.nearest().is_some() {
            // Which documents are the nearest is known only when all nodes have answered.
            return 0;
        }
        let is_for_all = |step: &Ready| !matches!(step, Ready::Apply { .. } | Ready::Filter { .. });
        self.steps.iter().position(is_for_all).unwrap_or(self.steps.len())
    }
}

impl Aggregate {
    /// Writes what this node has.
    pub fn write_part(
        &self,
        mut matches: Matches,
        documents: &mut dyn Documents,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let (mut prepared, work) = (self.prepare(&matches, &[])?, QueryWork::new(documents));
        put_len(prepared.names().len(), out);
        prepared.names().iter().for_each(|name| put_bytes(name, out));
        if matches.nearest().is_some() {
            let rows = prepared.nearest(&mut matches, &work)?;
            put_rows(rows.len(), rows.iter().map(|(distance, item)| (*distance, item)), out);
            return Ok(());
        }
        let cut = prepared.cut(&matches);
        prepared.steps.truncate(cut + 1);
        if let Some(Ready::Limit(offset, count)) = prepared.steps.last_mut() {
            *count += if *count > 0 { std::mem::take(offset) } else { 0 };
        }
        let mut run = Run::new(&prepared, &work);
        match prepared.gather(&mut matches, &mut run)? {
            Gathered::Rows(rows) => put_rows(run.total, rows.iter().map(|item| (0.0, item)), out),
            Gathered::Groups(groups) => {
                put_len(groups.groups.len(), out);
                put_len(groups.groups.len(), out);
                for group in &groups.groups {
                    put_bytes(&group.key, out);
                    put_len(group.values.len(), out);
                    group.values.iter().for_each(|value| put_value(value, out));
                    group.states.iter().for_each(|state| state.write(out));
                }
            }
        }
        Ok(())
    }

    /// One answer of those that several nodes have given. `matches`: what the query finds here, whatever that is.
    pub fn join(&self, matches: &Matches, parts: &[&[u8]]) -> Result<Rows> {
        check_memory(parts.iter().map(|part| part.len()).sum())?;
        let (prepared, work) = (self.prepare(matches, &[])?, QueryWork::default().limited());
        let cut = prepared.cut(matches);
        let mut run = Run::new(&prepared, &work);
        if let Some(Ready::Group { by, reducers, .. }) =
            prepared.steps.get(cut).filter(|_| matches.nearest().is_none())
        {
            let mut groups = Groups::new(by, reducers);
            for part in parts {
                let (mut reader, _) = begin(&prepared, part)?;
                for _ in 0..reader.count()? {
                    let (key, values) = (reader.bytes()?.to_vec(), reader.list(Reader::value)?);
                    let states =
                        reducers.iter().map(|(_, reducer)| State::read(&reducer.function, &mut reader));
                    groups.merge(Group { key, values, states: states.collect::<Result<_>>()? })?;
                }
            }
            let items = run.go_on(Gathered::Groups(groups), cut)?;
            return Ok(Rows { total: run.total, rows: prepared.rows(items) });
        }
        let (mut rows, mut total) = (Vec::new(), 0);
        for part in parts {
            let (mut reader, of_part) = begin(&prepared, part)?;
            total += of_part;
            rows.extend(read_rows(&mut reader)?);
        }
        if let Some(nearest) = matches.nearest() {
            rows.sort_by(|a, b| a.0.total_cmp(&b.0));
            rows.truncate(nearest);
        }
        let items = run.go(rows.into_iter().map(|(_, item)| item).collect(), cut)?;
        let is_last =
            run.barrier(cut) == prepared.steps.len() || run.barrier(cut + 1) == prepared.steps.len();
        if matches.nearest().is_none() && is_last {
            // The nodes have counted what they did not send.
            run.total = total;
        }
        Ok(Rows { total: run.total, rows: prepared.rows(items) })
    }
}

/// The part behind its names, which must be those that are known here, and what it has counted.
fn begin<'a>(prepared: &Prepared, part: &'a [u8]) -> Result<(Reader<'a>, usize)> {
    const CHANGED: Error = Error::text("ERR The index was changed while it was searched: ask again");
    let mut reader = Reader::new(part);
    let names = reader.list(Reader::bytes)?;
    if !names.iter().copied().eq(prepared.names().iter().map(Vec::as_slice)) {
        return Err(CHANGED);
    }
    let total = usize::try_from(reader.number()?).map_err(|_| BROKEN)?;
    Ok((reader, total))
}

/// Writes rows with their distances, and how many were counted.
fn put_rows<'a>(
    total: usize,
    rows: impl ExactSizeIterator<Item = (f32, &'a Item)> + Clone,
    out: &mut Vec<u8>,
) {
    put_len(total, out);
    put_len(rows.len(), out);
    for (distance, item) in rows.clone() {
        put_float(distance.into(), out);
        put_item(item, out);
    }
    // Behind all rows, where earlier releases do not look.
    if rows.clone().any(|(_, item)| !item.words.is_empty()) {
        for (_, item) in rows {
            put_len(item.words.len(), out);
            item.words.iter().for_each(|word| put_value(word, out));
        }
    }
}
fn read_rows(reader: &mut Reader<'_>) -> Result<Vec<(f64, Item)>> {
    let mut rows = reader.list(|reader| Ok((reader.float()?, read_item(reader)?)))?;
    if !reader.rest().is_empty() {
        for (_, item) in &mut rows {
            item.words = reader.list(Reader::value)?;
        }
    }
    Ok(rows)
}
pub(super) fn put_item(item: &Item, out: &mut Vec<u8>) {
    put_len(item.values.len(), out);
    item.values.iter().for_each(|value| put_option(value.as_ref(), out, put_value));
    put_fields(&item.others, out);
}
pub(super) fn read_item(reader: &mut Reader<'_>) -> Result<Item> {
    let values = reader.list(|reader| reader.option(Reader::value))?;
    Ok(Item { values, others: reader.fields()?, words: Vec::new() })
}
