//! Draws a command from the arguments that its row in the command table declares.

use crate::keys::{Keys, TAGS};
use crate::model::Model;
use crate::shapes::{SHAPES, Shape, Sizes};
use crate::{Command, command};
use engine::Spec;
use engine::spec::{Arg, ArgKind, Group};
use gossip::rng::Rng;

/// Options that are never drawn, by the name of their argument.
const OPTIONS_LEFT_OUT: [&str; 3] = [
    // A cluster refuses them.
    "destination-db",
    "by-pattern",
    "get-pattern",
];

/// What is needed to draw the commands of one step.
pub(crate) struct Draw<'a> {
    pub rng: &'a mut Rng,
    pub keys: &'a mut Keys,
    pub model: &'a mut Model,
    pub sizes: Sizes,
    pub now_ms: i64,
    /// The tag of the keys; `None`: each key has any.
    pub tag: Option<u64>,
    /// The command is to wait: its keys are new, and its timeout is long.
    pub is_waiting: bool,
    pub is_in_region: bool,
    /// The keys that were drawn, with their shapes.
    pub named: Vec<(String, &'static Shape)>,
    /// The times of expiry that were drawn.
    pub deadlines: Vec<i64>,
}

/// One command while it is drawn.
pub(crate) struct Line {
    pub spec: &'static Spec,
    pub shape: &'static Shape,
    /// How often each argument stands that may be repeated.
    pub repeats: usize,
    pub words: Command,
}

impl Draw<'_> {
    pub fn pick<T: Copy>(&mut self, among: &[T]) -> T {
        among[self.rng.below(among.len() as u64) as usize]
    }

    pub fn command(&mut self, spec: &'static Spec) -> Command {
        if let Some(command) = self.graph_command(&spec.full_name) {
            return command;
        }
        let args = spec.command.args;
        // A command on thousands of whole collections would take all the time of a run.
        let has_many_keys = args.iter().any(|arg| arg.kind == ArgKind::Key && arg.is_multiple);
        let repeats = match self.rng.chance(40) && !has_many_keys && !self.is_waiting {
            true => self.sizes.count(self.rng),
            false => self.pick(&[1, 1, 2, 3]),
        };
        let words = command(&spec.full_name.to_uppercase().replace('|', " "));
        let mut line = Line { spec, shape: self.shape_for(spec), repeats, words };
        self.arguments(&mut line, args);
        line.words
    }

    fn shape_for(&mut self, spec: &Spec) -> &'static Shape {
        match spec.full_name.as_str() {
            // Its time is the product of two lengths.
            "lcs" => return Shape::named("counter"),
            "sort" | "sort_ro" => return Shape::named("list"),
            name if name.contains("lex") && spec.command.group == Group::SortedSet => {
                return Shape::named("names");
            }
            "zrange" | "zrangestore" if self.rng.chance(300) => return Shape::named("names"),
            _ => {}
        }
        let fitting: Vec<&Shape> =
            SHAPES.iter().filter(|shape| shape.groups.contains(&spec.command.group)).collect();
        match fitting.is_empty() {
            true => &SHAPES[self.rng.below(SHAPES.len() as u64) as usize],
            false => self.pick(&fitting),
        }
    }

    fn arguments(&mut self, line: &mut Line, args: &'static [Arg]) {
        for (place, arg) in args.iter().enumerate() {
            if arg.token == Some("BYLEX") && line.shape.name != "names" {
                continue;
            }
            let is_timeout = arg.token == Some("BLOCK") && self.is_waiting;
            // Without it the sample would get the server's time.
            let is_sample_time = arg.token == Some("TIMESTAMP");
            if arg.is_optional
                && !is_sample_time
                && !is_timeout
                && (!self.rng.chance(350) || OPTIONS_LEFT_OUT.contains(&arg.name))
            {
                continue;
            }
            let is_count =
                arg.name.starts_with("num") && args.get(place + 1).is_some_and(|next| next.is_multiple);
            for round in 0..if arg.is_multiple { line.repeats } else { 1 } {
                if round == 0 || arg.is_multiple_token || arg.kind == ArgKind::PureToken {
                    line.words.extend(arg.token.map(Vec::from));
                }
                match is_count {
                    true => line.words.push(line.repeats.to_string().into()),
                    false => self.argument(line, arg),
                }
            }
        }
    }

    fn argument(&mut self, line: &mut Line, arg: &'static Arg) {
        match arg.kind {
            ArgKind::PureToken => {}
            ArgKind::Block => self.arguments(line, arg.children),
            ArgKind::OneOf => {
                let place = self.rng.below(arg.children.len() as u64) as usize;
                self.arguments(line, &arg.children[place..=place]);
            }
            ArgKind::Key => line.words.push(self.key(line.shape).into()),
            _ => {
                let words = self.words(line, arg);
                line.words.extend(words);
            }
        }
    }

    pub fn key(&mut self, shape: &'static Shape) -> String {
        let tag = self.tag.unwrap_or_else(|| self.rng.below(TAGS));
        let key = match self.is_waiting {
            true => self.keys.unused(tag, shape),
            false => self.keys.any(tag, shape, self.model, self.rng),
        };
        self.named.push((key.clone(), shape));
        key
    }
}
