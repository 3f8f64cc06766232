//! The nearest elements that pass a filter. Elements are judged from the nearest on, and the search widens until enough have passed.
//! So it is short where many pass, and goes far where those that pass lie apart from the query.

use crate::Error;
use storage::vector::{Found, Graph, Search};

/// What judging an element costs, in vectors that are looked at.
const JUDGING: usize = 4;
/// By so much a search widens.
const GROWTH: usize = 4;
/// All vectors are compared if they are at most so many times those that may be judged. Links lead no quicker to so many.
const COMPARED: usize = 16;

/// The nearest first: `count` or more, if so many pass among the nearest [`Search::judged_max`]. `expect` is told before each step how
/// many vectors will have been looked at.
pub(super) fn nearest_matches(
    graph: &Graph,
    code: &[u8],
    search: &Search,
    count: usize,
    accept: &mut dyn FnMut(u32) -> bool,
    expect: &dyn Fn(usize) -> Result<(), Error>,
) -> Result<Vec<Found>, Error> {
    let all = graph.len() as usize;
    let judged_max = if search.is_exact { all } else { search.judged_max.min(all) };
    let (mut step, mut looked_at) = (*search, 0);
    loop {
        let of_step = graph.looked_at(&step, false);
        let is_exact = step.is_exact || of_step >= graph.looked_at(&Search { is_exact: true, ..step }, false);
        if search.is_exact || is_exact && all > COMPARED * judged_max.max(step.effort) {
            // One pass, in which each vector that is met is judged.
            let last = Search { judged_max: JUDGING * judged_max, ..*search };
            expect(looked_at + JUDGING * graph.looked_at(&last, true))?;
            return Ok(graph.nearest(code, &last, Some(accept)));
        }
        looked_at += of_step + step.effort;
        expect(looked_at)?;
        // Links miss some of the farther half.
        let is_last = step.effort >= judged_max;
        let trusted = if is_exact || is_last { judged_max } else { step.effort / 2 };
        let mut found = Vec::new();
        for near in graph.nearest(code, &Search { is_exact, ..step }, None).into_iter().take(trusted) {
            looked_at += JUDGING;
            expect(looked_at)?;
            found.extend(accept(near.node).then_some(near));
            if found.len() == count {
                return Ok(found);
            }
        }
        if is_last {
            return Ok(found);
        }
        step.effort = judged_max.min(step.effort * if found.is_empty() { GROWTH * GROWTH } else { GROWTH });
    }
}
