//! From a text to its [`tree`], by recursive descent. Nothing is parsed twice.
//!
//! Invariant: no tree is higher than [`HEIGHT_MAX`], so whoever walks one needs little stack. Chains such as `a OR b OR c` are flat.

mod atoms;
mod clauses;
mod indexes;
mod lexer;
mod operators;
mod parameters;
mod patterns;
mod scanner;
pub mod tree;

use crate::error::refuse;
use crate::value::Text;
use crate::work::{Held, Work};
use crate::{Error, Result};
use lexer::{Kind, Token};
pub use parameters::parameters;
use scanner::Scanner;
use tree::{Expr, Form, Operator, Statement};

const HEIGHT_MAX: usize = 200;
const TOO_DEEP: &str = "fewer levels of nesting";

pub fn parse(text: &str, work: &Work) -> Result<Statement> {
    let mut parser =
        Parser { text, tokens: lexer::tokens(text, work)?, at: 0, depth: 0, height: 0, names: work.held() };
    if parser.is_at_end() {
        refuse!("Error: empty query.");
    }
    let statement = match parser.index_statement()? {
        Some(statement) => statement,
        None => Statement::Query(parser.union()?),
    };
    if !parser.is_at_end() {
        return Err(parser.expected("an operator, ',', a clause or the end of the query"));
    }
    while parser.take(";") {}
    if !parser.is_at_end() {
        refuse!("Error: query with more than one statement is not supported.");
    }
    Ok(statement)
}

struct Parser<'t> {
    text: &'t str,
    tokens: Vec<Token<'t>>,
    at: usize,
    /// Expressions that have begun and not ended.
    depth: usize,
    /// Of the highest expression in the current subquery.
    height: usize,
    /// Of columns that are named by their text. Those of a subquery stand in that of the column around it again.
    names: Held<'t>,
}

impl<'t> Parser<'t> {
    fn token(&self, ahead: usize) -> &Token<'t> {
        &self.tokens[(self.at + ahead).min(self.tokens.len() - 1)]
    }
    fn scanner(&self) -> Scanner<'t> {
        Scanner { text: self.text, at: self.token(0).start }
    }
    fn expected(&self, what: &str) -> Error {
        self.scanner().expected(what)
    }

    /// A keyword or a symbol.
    fn is(&self, ahead: usize, text: &str) -> bool {
        self.token(ahead).text.eq_ignore_ascii_case(text)
    }
    fn is_name(&self, ahead: usize) -> bool {
        self.token(ahead).kind == Kind::Name
    }
    fn is_at_end(&self) -> bool {
        self.token(0).kind == Kind::End || self.is(0, ";")
    }
    fn take(&mut self, text: &str) -> bool {
        let is_there = self.is(0, text);
        self.at += usize::from(is_there);
        is_there
    }
    fn expect(&mut self, text: &str) -> Result<()> {
        if self.take(text) { Ok(()) } else { Err(self.expected(&format!("'{text}'"))) }
    }
    /// The meaning of the next token, if it is one of these.
    fn choice<T: Copy>(&self, choices: &[(&str, T)]) -> Option<T> {
        choices.iter().find(|(text, _)| self.is(0, text)).map(|&(_, meaning)| meaning)
    }

    fn name(&mut self, what: &str) -> Result<Text> {
        let name = self.scanner().name()?.filter(|_| self.is_name(0)).ok_or_else(|| self.expected(what))?;
        self.at += 1;
        Ok(name)
    }
    fn variable(&mut self) -> Result<Text> {
        self.name("a variable")
    }
    fn key(&mut self) -> Result<Text> {
        self.name("the name of a property")
    }
    fn dotted_name(&mut self, what: &str) -> Result<Text> {
        let mut name = String::from(self.name(what)?);
        while self.take(".") {
            name = name + "." + &self.name(what)?;
        }
        Ok(name.into())
    }

    /// One or more, with commas between them.
    fn several<T>(&mut self, item: fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.take(",") {
            items.push(item(self)?);
        }
        Ok(items)
    }
    /// Any number, and the closing bracket.
    fn until<T>(&mut self, end: &str, item: fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let items = if self.is(0, end) { Vec::new() } else { self.several(item)? };
        if self.take(end) { Ok(items) } else { Err(self.expected(&format!("',' or '{end}'"))) }
    }
    /// The expression behind a keyword that may be missing.
    fn after(&mut self, keyword: &str) -> Result<Option<Expr>> {
        self.take(keyword).then(|| self.expression()).transpose()
    }

    fn node(&mut self, form: Form, args: Vec<Expr>) -> Result<Expr> {
        let below = args.iter().map(|arg| arg.height).max().unwrap_or(0);
        self.measured(Expr { form, args, height: below + 1 })
    }
    fn operator(&mut self, operator: Operator, args: Vec<Expr>) -> Result<Expr> {
        self.node(Form::Operator(operator), args)
    }
    /// An expression whose form holds further expressions.
    fn nested(&mut self, read: &dyn Fn(&mut Self) -> Result<(Form, Vec<Expr>)>) -> Result<Expr> {
        let outer = std::mem::take(&mut self.height);
        let (form, args) = read(self)?;
        let below = std::mem::replace(&mut self.height, outer);
        self.measured(Expr { form, args, height: below + 1 })
    }
    fn measured(&mut self, expr: Expr) -> Result<Expr> {
        self.height = self.height.max(expr.height);
        if expr.height > HEIGHT_MAX { Err(self.expected(TOO_DEEP)) } else { Ok(expr) }
    }
}
