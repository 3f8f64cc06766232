//! Property graphs in files: strings up to the end mark, each a field of [`GraphFields`]. The type is Shoal's own.

use super::module::{Field, Fields, Layout, ModelFields, id_named};
use super::object::{Input, Stop};
use crate::Kind;
use crate::value::pages::Pages;
use crate::value::property_graph::{Editor, Fault, GraphFields, PropertyGraph, Version};

impl Layout for PropertyGraph {
    const VERSION: u64 = 0;
    fn fields(&self) -> ModelFields {
        Box::new(
            GraphFields::new(self.version().clone()).map(|field| Field::Bytes(Pages::from_bytes(&field))),
        )
    }
    fn read(_version: u64, fields: &mut Fields<'_, '_>) -> Result<PropertyGraph, Stop> {
        fields.wait_for_all()?;
        let mut editor = Editor::new(&Version::default(), Box::new(|_, _| Ok(())));
        while !fields.is_at_end()? {
            editor.load(&fields.bytes()?).map_err(corrupt)?;
        }
        Ok(PropertyGraph::new(editor.finish().map_err(corrupt)?.version))
    }
}

fn corrupt(fault: Fault) -> Stop {
    match fault {
        Fault::Malformed(what) => Stop::Corrupt(what),
        Fault::Refused(_) | Fault::Stopped => Stop::Corrupt("a graph that breaks a constraint or a limit"),
    }
}

/// The fields of a module's value, behind its type byte. `None`: it is no graph, and nothing was read.
pub(super) fn undecoded(input: &mut Input<'_>) -> Result<Option<Vec<Vec<u8>>>, Stop> {
    let start = input.at();
    if input.len()? != id_named(Kind::PropertyGraph.name_in_files(), PropertyGraph::VERSION) {
        input.go_back(start);
        return Ok(None);
    }
    let (mut fields, mut all) = (Fields(input), Vec::new());
    while !fields.is_at_end()? {
        all.push(fields.bytes()?.into_owned());
    }
    input.len().map(|_end| Some(all))
}

/// What a value of this module is, if it is one of FalkorDB or RedisGraph.
pub(super) fn foreign(module: &str) -> Option<String> {
    matches!(module, "graphdata" | "graphmeta").then(|| {
        format!("a graph of FalkorDB or RedisGraph (module '{module}'), which 'shoal-cli graph import' copies from the running server")
    })
}
