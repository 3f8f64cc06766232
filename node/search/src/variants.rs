//! Other names of the commands that change indexes. RediSearch writes those with `IFNX` and `IFX` into append-only files and to
//! replicas: they answer OK where the change is made already. FT.DROP is of RediSearch 1.

use crate::catalogue::Catalogue;
use crate::error::{Error, Result};

/// Whether a command, by its name in lower case, drops an index with its documents.
pub fn deletes_documents(name: &str, args: &[&[u8]]) -> bool {
    let is = |word: &[u8]| args.get(2).is_some_and(|option| option.eq_ignore_ascii_case(word));
    match name {
        "ft.dropindex" | "ft._dropindexifx" => is(b"DD"),
        "ft.drop" | "ft._dropifx" => !is(b"KEEPDOCS") && !is(b"_FORCEKEEPDOCS"),
        _ => false,
    }
}

impl Catalogue {
    /// The usual command that does what this one does. `args` have its arity. `None`: there is nothing to do.
    pub fn usual_command<'a>(
        &self,
        name: &'a str,
        args: &[&'a [u8]],
        now_ms: i64,
    ) -> Result<Option<Vec<&'a [u8]>>> {
        let index = self.find(args[1], now_ms);
        let aliased = index.as_ref().map(|index| index.name.as_slice()).filter(|name| *name != args[1]);
        let (usual, is_done) = match name {
            "ft._createifnx" => ("FT.CREATE", index.is_some()),
            "ft._alterifnx" => {
                let first = args.iter().skip(2).skip_while(|word| !word.eq_ignore_ascii_case(b"ADD")).nth(1);
                (
                    "FT.ALTER",
                    index.zip(first).is_some_and(|(index, name)| {
                        index.schema().fields.iter().any(|field| field.name == *name)
                    }),
                )
            }
            "ft._aliasaddifnx" => ("FT.ALIASADD", aliased == Some(args[2])),
            "ft._aliasdelifx" => ("FT.ALIASDEL", aliased.is_none()),
            "ft._dropindexifx" | "ft._dropifx" | "ft.drop" if args.len() > 3 => {
                let name = name.to_uppercase();
                return Err(Error::new(format!("ERR wrong number of arguments for '{name}' command")));
            }
            "ft._dropindexifx" | "ft._dropifx" if index.is_none() => return Ok(None),
            "ft._dropindexifx" | "ft._dropifx" | "ft.drop" => {
                let option = deletes_documents(name, args).then_some(&b"DD"[..]);
                return Ok(Some([b"FT.DROPINDEX", args[1]].into_iter().chain(option).collect()));
            }
            _ => (name, false),
        };
        Ok((!is_done).then(|| [&[usual.as_bytes()], &args[1..]].concat()))
    }
}
