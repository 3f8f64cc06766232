//! Whether a node refuses commands on its keys, as with OOM or NOREPLICAS, for `cluster check` and `cluster watch`.

use super::Result;
use super::fields::Map;
use crate::client::Client;
use proto::resp::Value;
use std::fmt;

/// What a node refuses, and why.
pub enum Refusal {
    Writes(String),
    All(String),
    /// The user may not ask.
    Unknown,
}

impl Refusal {
    /// `None`: the node refuses nothing, or is a server without OBSERVE.
    pub fn ask(client: &mut Client) -> Result<Option<Refusal>> {
        // The history from a moment in the far future on is empty. Its state is the present one.
        let reply = client.call(&["OBSERVE", "HISTORY", "60", "99999999999"])?;
        if matches!(&reply, Value::Error(text) if text.starts_with("NOPERM")) {
            return Ok(Some(Refusal::Unknown));
        }
        let Some(state) = Map::of(&reply).get("state").map(Map::of) else { return Ok(None) };
        let why = state.text("refuses_because");
        Ok(match state.text("refuses").as_str() {
            "" => None,
            "writes" => Some(Refusal::Writes(why)),
            _ => Some(Refusal::All(why)),
        })
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refusal::Writes(why) => write!(f, "refuses writes: {why}"),
            Refusal::All(why) => write!(f, "serves no keys: {why}"),
            Refusal::Unknown => write!(f, "was not checked for refused writes: the user lacks +observe"),
        }
    }
}
