//! Tokens. An opening bracket knows where it closes and what it holds, so the parser never has to go back.

use super::TOO_DEEP;
use super::scanner::Scanner;
use crate::Result;
use crate::value::DEPTH_MAX;
use crate::work::Work;

#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    /// Keywords too.
    Name,
    String,
    Number,
    Parameter,
    Symbol,
    End,
}

#[derive(Clone, Copy)]
pub struct Token<'t> {
    pub kind: Kind,
    /// With its quotes, so a quoted name is never a keyword.
    pub text: &'t str,
    pub start: usize,
    /// Of an opening bracket: how many tokens later it closes, and what stands in it outside of further brackets.
    pub span: usize,
    pub has_comma: bool,
    pub has_bar: bool,
}

/// The last token is [`Kind::End`]. This also pays for parsing and checking them.
pub fn tokens<'t>(text: &'t str, work: &Work) -> Result<Vec<Token<'t>>> {
    let mut scanner = Scanner { text, at: 0 };
    let (mut tokens, mut open) = (Vec::<Token>::with_capacity(32), Vec::<usize>::new());
    loop {
        work.spend(TOKEN_NS)?;
        work.check_room(tokens.len() * TOKEN_BYTES)?;
        scanner.skip_blanks()?;
        let start = scanner;
        let kind = skip_token(&mut scanner, tokens.last())?;
        let text = &text[start.at..scanner.at];
        match (text, open.last().copied()) {
            ("(" | "[" | "{", _) if open.len() == DEPTH_MAX => return Err(start.expected(TOO_DEEP)),
            ("(" | "[" | "{", _) => open.push(tokens.len()),
            (")" | "]" | "}", Some(bracket)) => {
                tokens[bracket].span = tokens.len() - bracket;
                open.pop();
            }
            (",", Some(bracket)) => tokens[bracket].has_comma = true,
            ("|", Some(bracket)) => tokens[bracket].has_bar = true,
            _ => {}
        }
        tokens.push(Token { kind, text, start: start.at, span: 0, has_comma: false, has_bar: false });
        if kind == Kind::End {
            return Ok(tokens);
        }
    }
}

fn skip_token(scanner: &mut Scanner, last: Option<&Token>) -> Result<Kind> {
    let Some(first) = scanner.rest().chars().next() else { return Ok(Kind::End) };
    let touches_name = |last: &Token| last.kind == Kind::Name && last.start + last.text.len() == scanner.at;
    match first {
        '"' | '\'' => scanner.string().map(|_| Kind::String),
        '`' => scanner.name().map(|_| Kind::Name),
        '$' => {
            scanner.at += 1;
            scanner
                .name()?
                .map(|_| Kind::Parameter)
                .ok_or_else(|| scanner.expected("the name of a parameter"))
        }
        _ if scanner.is_at_number() && !last.is_some_and(touches_name) => {
            scanner.skip_number();
            Ok(Kind::Number)
        }
        _ if !scanner.word().is_empty() => Ok(Kind::Name),
        _ => {
            let pair = &[scanner.byte(0), scanner.byte(1)];
            let is_pair = matches!(pair, b"<=" | b">=" | b"<>" | b"!=" | b"=~" | b"+=" | b"..");
            scanner.at += first.len_utf8() + usize::from(is_pair);
            Ok(Kind::Symbol)
        }
    }
}

/// A token, and its share of both trees.
const TOKEN_BYTES: usize = 200;
const TOKEN_NS: usize = 200;
