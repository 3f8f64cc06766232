//! The table `os`. As in Redis it has only `clock`, with which a script measures how long its parts take.

use super::direct::{Step, function};
use mlua::{Lua, Table};
use std::cell::OnceCell;
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The time since the node started. That of an engine without a node stands still.
#[derive(Clone)]
pub(super) struct Clock(pub Arc<dyn Fn() -> Duration + Send + Sync>);

impl Default for Clock {
    fn default() -> Clock {
        Clock(Arc::new(Duration::default))
    }
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Clock")
    }
}

pub(super) fn library(lua: &Lua, clock: Rc<OnceCell<Clock>>) -> mlua::Result<Table> {
    let os = lua.create_table()?;
    let seconds = move || clock.get().map_or(0.0, |clock| clock.0().as_secs_f64());
    os.raw_set("clock", function(lua, "clock", move |_, results| results.push(Step::Number(seconds())))?)?;
    Ok(os)
}
