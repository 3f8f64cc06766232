//! What a module of Redis saves beside the keys, as plain items. Those of RediSearch are kept, and the crate `search` knows what they
//! mean.

use super::module::{VERSION_BITS, id_named, tag};
use super::object::{Input, Stop, module_name, skip_module_data};
use super::write::{Format, put_len, put_string};
use super::{Event, op};

#[derive(Clone, PartialEq, Debug)]
pub struct ModuleData {
    pub name: &'static str,
    /// Of the layout.
    pub version: u64,
    /// The first says whether the module wants them before the keys (1) or after them (2).
    pub items: Vec<ModuleItem>,
}

#[derive(Clone, PartialEq, Debug)]
pub enum ModuleItem {
    Number(u64),
    Double(f64),
    Bytes(Vec<u8>),
}

impl ModuleData {
    pub const INDEXES: &str = "ft_index0";
    pub const DICTIONARIES: &str = "scdtype00";

    /// Reads what follows [`op::MODULE_AUX`].
    pub(super) fn read(input: &mut Input<'_>) -> Result<Event, Stop> {
        let (id, mut items) = (input.len()?, Vec::new());
        if let Some(name) =
            [Self::INDEXES, Self::DICTIONARIES].into_iter().find(|name| *name == module_name(id))
        {
            let start = input.at();
            loop {
                items.push(match input.len()? {
                    tag::END => {
                        return Ok(Event::Search(ModuleData {
                            name,
                            version: id % (1 << VERSION_BITS),
                            items,
                        }));
                    }
                    tag::SIGNED | tag::UNSIGNED => ModuleItem::Number(input.len()?),
                    tag::DOUBLE => ModuleItem::Double(f64::from_bits(input.u64_le()?)),
                    tag::STRING => ModuleItem::Bytes(input.string()?.into_owned()),
                    _ => break input.go_back(start),
                });
            }
        }
        skip_module_data(input)?;
        Ok(Event::ModuleAux(module_name(id)))
    }

    pub(super) fn write(&self, out: &mut Vec<u8>, format: &Format) {
        out.push(op::MODULE_AUX);
        put_len(out, id_named(self.name, self.version));
        for item in &self.items {
            match item {
                ModuleItem::Number(number) => {
                    [tag::UNSIGNED, *number].into_iter().for_each(|of| put_len(out, of))
                }
                ModuleItem::Double(number) => {
                    put_len(out, tag::DOUBLE);
                    out.extend_from_slice(&number.to_le_bytes());
                }
                ModuleItem::Bytes(bytes) => {
                    put_len(out, tag::STRING);
                    put_string(out, bytes, &format.into());
                }
            }
        }
        put_len(out, tag::END);
    }
}
