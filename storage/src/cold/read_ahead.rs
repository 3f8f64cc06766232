//! For who is about to read many records one after another: the kernel fetches them side by side, and neighbours in one piece.

use super::{ColdStore, Place};
use crate::disk::Extent;
use crate::os;
use std::sync::Arc;

/// Bytes between two records that are read with them. Choice: flash takes about as long for these as for one more request.
const GAP_BYTES: u64 = 16 << 10;
/// Linux reads no more ahead at a time, by default.
const PIECE_BYTES: u64 = 128 << 10;

/// Has these records brought into the page cache. May wait for the disk to take the requests.
pub fn read_ahead(store: &dyn ColdStore, places: impl Iterator<Item = Place>) {
    for Extent { file, offset, len } in pieces(store, places.collect()) {
        if let Some(fd) = file.fd() {
            os::read_ahead(fd, offset, len as u64);
        }
    }
}

fn pieces(store: &dyn ColdStore, mut places: Vec<Place>) -> Vec<Extent> {
    places.sort_unstable();
    let end = |extent: &Extent| extent.offset + extent.len as u64;
    let mut pieces: Vec<Extent> = places.into_iter().filter_map(|place| store.locate(place)).collect();
    pieces.dedup_by(|next, piece| {
        let is_near = Arc::ptr_eq(&next.file, &piece.file)
            && next.offset <= end(piece) + GAP_BYTES
            && end(next) <= piece.offset + PIECE_BYTES;
        if is_near {
            piece.len = (end(next) - piece.offset) as usize;
        }
        is_near
    });
    pieces
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemDisk;
    use crate::cold::{Log, Record};

    #[test]
    fn neighbours_in_one_file_are_one_piece() {
        let store = Log::with_files_of(Arc::new(MemDisk::new()), 64 << 10).unwrap();
        let record = Record { slot: proto::Slot::default(), home: 0, key: b"k", value: &[0; 1000] };
        let mut places = Vec::new();
        store.write(&[record; 70], &mut places).unwrap();
        let pieces = pieces(&store, [64, 3, 63, 0, 3, 40].map(|at| places[at]).into());
        let kilobytes: Vec<_> = pieces.iter().map(|piece| (piece.offset >> 10, piece.len >> 10)).collect();
        assert_eq!(kilobytes, [(0, 4), (40, 1), (63, 1), (0, 1)]);
    }
}
