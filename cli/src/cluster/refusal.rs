//! A node's own verdict of what it refuses, for `cluster watch`.

use super::fields::Map;
use super::table::one_line;
use crate::client::{Client, is_unknown_command};
use proto::resp::Value;
use std::fmt;

/// What a node refuses, and why.
pub enum Refusal {
    Some(String),
    Writes(String),
    All(String),
    /// The node has not told, for this reason.
    Unknown(String),
}

impl Refusal {
    /// `None`: the node refuses nothing, or is a server without OBSERVE.
    pub fn ask(client: &mut Client) -> Option<Refusal> {
        // The history from a moment in the far future on is empty. Its state is the present one.
        match client.call(&["OBSERVE", "HISTORY", "60", "99999999999"]) {
            Ok(Value::Error(text)) if is_unknown_command(&text) => None,
            Ok(Value::Error(text)) if text.starts_with("NOPERM") => {
                Some(Refusal::Unknown("the user lacks +observe".into()))
            }
            Ok(Value::Error(text)) => Some(Refusal::unknown(text)),
            Err(error) => Some(Refusal::unknown(error)),
            Ok(reply) => Refusal::of_state(Map::of(&reply).get("state")?),
        }
    }

    fn unknown(cause: impl fmt::Display) -> Refusal {
        Refusal::Unknown(one_line(cause.to_string().trim_end_matches('.')))
    }

    fn of_state(state: &Value) -> Option<Refusal> {
        let state = Map::of(state);
        let why = state.text("refuses_because");
        match state.text("refuses").as_str() {
            "" => {
                let first = Map::of(state.get("findings")?.as_list()?.first()?);
                (first.text("refuses") == "some").then(|| Refusal::Some(first.text("cause")))
            }
            "writes" => Some(Refusal::Writes(why)),
            _ => Some(Refusal::All(why)),
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refusal::Some(why) => write!(f, "refuses some commands: {why}"),
            Refusal::Writes(why) => write!(f, "refuses writes: {why}"),
            Refusal::All(why) => write!(f, "serves no keys: {why}"),
            Refusal::Unknown(why) => write!(f, "was not checked for refused writes: {why}"),
        }
    }
}
