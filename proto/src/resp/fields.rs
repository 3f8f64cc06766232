//! A map whose fields have names, and which counts them itself.

use super::Reply;

/// Writes the fields of one map. See [`Reply::fields`].
pub struct Fields<'a> {
    out: &'a mut Reply,
    count: usize,
}

impl Reply {
    /// Writes a map of the fields that `write` adds. Its bytes are moved once, so long replies of known length use [`Reply::map`].
    pub fn fields<R>(&mut self, write: impl FnOnce(&mut Fields<'_>) -> R) -> R {
        let mark = self.mark();
        let mut fields = Fields { out: self, count: 0 };
        let result = write(&mut fields);
        fields.out.map_at(mark, fields.count);
        result
    }
}

impl Fields<'_> {
    /// Adds a field. The caller writes exactly one value to the reply that it gets.
    pub fn field(&mut self, name: impl AsRef<[u8]>) -> &mut Reply {
        self.count += 1;
        self.out.bulk(name.as_ref());
        self.out
    }
    /// As [`Fields::field`], with the name as a simple string, as Redis's modules write it.
    pub fn simple_field(&mut self, name: &str) -> &mut Reply {
        self.count += 1;
        self.out.simple(name);
        self.out
    }
    pub fn text(&mut self, name: &str, value: impl AsRef<[u8]>) {
        self.field(name).bulk(value.as_ref());
    }
    /// No field if the text is empty.
    pub fn text_if_any(&mut self, name: &str, value: impl AsRef<[u8]>) {
        if !value.as_ref().is_empty() {
            self.text(name, value);
        }
    }
    pub fn text_or_null(&mut self, name: &str, value: Option<impl AsRef<[u8]>>) {
        match value {
            Some(value) => self.text(name, value),
            None => self.field(name).null(),
        }
    }
    pub fn int(&mut self, name: &str, value: i64) {
        self.field(name).int(value);
    }
    pub fn int_or_null(&mut self, name: &str, value: Option<i64>) {
        match value {
            Some(value) => self.int(name, value),
            None => self.field(name).null(),
        }
    }
    pub fn double(&mut self, name: &str, value: f64) {
        self.field(name).double(value);
    }
    /// An array with what `write` writes of each item.
    pub fn list<T>(
        &mut self,
        name: &str,
        items: impl IntoIterator<Item = T, IntoIter: ExactSizeIterator>,
        mut write: impl FnMut(&mut Reply, T),
    ) {
        let (items, out) = (items.into_iter(), self.field(name));
        out.array(items.len());
        items.for_each(|item| write(out, item));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_map_counts_its_own_fields_and_not_those_within() {
        for (is_resp3, outer, inner) in [(true, "%2", "%1"), (false, "*4", "*2")] {
            let mut out = Reply::new(is_resp3);
            out.fields(|f| {
                f.text_if_any("none", "");
                f.field("a").fields(|f| f.int("b", 1));
                f.list("c", [7], Reply::int);
            });
            let expected = format!("{outer} $1 a {inner} $1 b :1 $1 c *1 :7 ").replace(' ', "\r\n");
            assert_eq!(out.as_bytes(), expected.as_bytes());
        }
    }
}
