//! The time that a regular expression takes to compile because it ignores case.
//!
//! The crate `regex` then goes through every character of each class: `(?i)[\s\S]` has a million. Neither the length of the text nor the
//! size of the result shows that, and nothing can interrupt it.

use regex_syntax::ast::parse::Parser;
use regex_syntax::ast::{Ast, ClassPerlKind, ClassSet, ClassSetItem};

/// An expression that needs more is too large.
pub const NS_MAX: usize = 250_000_000;

/// Measured: 4 ms for all characters.
const CHARACTER_NS: usize = 4;
const ALL: usize = 0x11_0000;
/// Of `\w`, `\d` and `\s`, and of a class such as `[:alpha:]`: somewhat more than they have.
const WORD: usize = 150_000;
const FEW: usize = 1000;

/// An upper bound for one compilation. 0 also for a text that is no expression.
pub fn ns(pattern: &str) -> usize {
    let has_flag = |flags: &str| flags.chars().take_while(|c| !matches!(c, ')' | ':')).any(|c| c == 'i');
    if !pattern.split("(?").skip(1).any(has_flag) {
        return 0;
    }
    let mut folded = Folded(0);
    if let Ok(ast) = Parser::new().parse(pattern) {
        folded.expression(&ast);
    }
    folded.0.saturating_mul(CHARACTER_NS)
}

/// Characters that are looked at. The parser limits the depth of the tree.
struct Folded(usize);

impl Folded {
    fn expression(&mut self, ast: &Ast) {
        match ast {
            Ast::ClassUnicode(_) => self.0 += ALL,
            Ast::ClassBracketed(class) => _ = self.fold(&class.kind),
            Ast::Repetition(repetition) => self.expression(&repetition.ast),
            Ast::Group(group) => self.expression(&group.ast),
            Ast::Alternation(all) => all.asts.iter().for_each(|ast| self.expression(ast)),
            Ast::Concat(all) => all.asts.iter().for_each(|ast| self.expression(ast)),
            _ => {}
        }
    }

    /// Counts a set that is folded, and returns the most characters that it can have.
    fn fold(&mut self, set: &ClassSet) -> usize {
        let size = match set {
            ClassSet::Item(item) => self.size(item),
            ClassSet::BinaryOp(operation) => self.fold(&operation.lhs) + self.fold(&operation.rhs),
        };
        self.0 += size.min(ALL);
        size.min(ALL)
    }

    fn size(&mut self, item: &ClassSetItem) -> usize {
        match item {
            ClassSetItem::Empty(_) | ClassSetItem::Literal(_) => 1,
            ClassSetItem::Range(range) => range.end.c as usize - range.start.c as usize + 1,
            ClassSetItem::Ascii(class) if !class.negated => FEW,
            ClassSetItem::Perl(class) if !class.negated && class.kind == ClassPerlKind::Word => WORD,
            ClassSetItem::Perl(class) if !class.negated => FEW,
            ClassSetItem::Ascii(_) | ClassSetItem::Perl(_) => ALL,
            ClassSetItem::Unicode(_) => {
                self.0 += ALL;
                ALL
            }
            ClassSetItem::Bracketed(class) => {
                let size = self.fold(&class.kind);
                if class.negated { ALL } else { size }
            }
            ClassSetItem::Union(union) => union.items.iter().map(|item| self.size(item)).sum(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_wide_classes_that_ignore_case_take_long() {
        let ms = [
            r"[\s\S]",
            r"(?i)[^a-z]\S.",
            r"(?i)[\s\S]",
            r"(?si:[\x00-\x{10ffff}]|\p{Any})",
            r"(?i)[a[^b]]",
            "(?i)[",
        ];
        assert_eq!(ms.map(|pattern| ns(pattern) / 1_000_000), [0, 0, 4, 8, 4, 0]);
    }
}
