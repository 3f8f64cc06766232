//! RESP2 and RESP3: requests as they arrive, replies as they leave, and replies as a client reads them.

mod decode;
mod double;
mod fields;
mod refusal;
mod reply;
mod reply_end;
mod reply_limit;
mod request;

pub use decode::{DecodeError, Value, decode};
pub use double::Shortest;
pub use fields::Fields;
pub use refusal::Refusal;
pub use reply::{Piece, Reply, format_double, percent_g, push_bulk};
pub use reply_end::ReplyEnd;
#[doc(hidden)]
pub use reply_limit::ReplyRoom;
#[doc(hidden)]
pub use request::arguments;
pub use request::{
    Limits, Partial, ProtocolError, Request, Span, encode_command, parse_request, short_command, split_inline,
};
