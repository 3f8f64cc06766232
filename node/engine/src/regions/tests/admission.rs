//! What a node of a region refuses.

use super::{Node, registry};
use regions::Phase;

#[test]
fn a_node_that_loads_its_join_from_a_file_answers_loading() {
    let (mut node, mut joining) = (Node::new(1, 2), registry(1, 2, true));
    joining.phase = Phase::Joining;
    node.stream.regions.set_registry(Some(joining));
    node.runner.status.is_region_closed = true;
    assert_eq!(node.runner.run("SET k v"), "-TRYAGAIN Region r1 is joining\r\n");
    node.runner.status.is_loading = true;
    assert_eq!(node.runner.run("SET k v"), "-LOADING Redis is loading the dataset in memory\r\n");
}
