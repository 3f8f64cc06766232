//! What a command makes of a list, and what it is answered.

use super::list::{Contents, Kind, List, Prepared, digest, join, texts_of_libraries, texts_of_users};
use super::state::{Asker, Edit};
use crate::acl::change::rules;
use crate::acl::state::password_rules;
use crate::env::Env;
use crate::shared::Shared;
use engine::Error;
use engine::acl::{DEFAULT, User};
use engine::commands::script::{function, scripting};
use engine::script::cache::{hex, sha_of};
use proto::resp::Reply;

impl Edit {
    pub(super) fn kind(&self) -> Kind {
        match self {
            Edit::Libraries => Kind::Libraries,
            Edit::LoadScript | Edit::FlushScripts => Kind::Scripts,
            Edit::SetUser | Edit::DeleteUsers | Edit::ReplaceUsers(_) | Edit::DefaultPassword(_) => {
                Kind::Users
            }
        }
    }

    /// Whether the same command has made this list, and could do something else when it runs again.
    pub(super) fn has_made(&self, asker: &Asker, list: &List) -> bool {
        matches!(self, Edit::SetUser | Edit::DeleteUsers | Edit::Libraries)
            && cause(&list.salt, asker) == list.cause
    }

    /// The list after the change, with the reply. May take long.
    pub(super) fn apply<E: Env>(
        &self,
        shared: &Shared<E>,
        asker: &Asker,
        before: &Prepared,
        salt: Vec<u8>,
    ) -> Result<List, Error> {
        let (args, mut out) = (asker.args(), Reply::new(false));
        let mut list = List { cause: cause(&salt, asker), salt, ..before.list.clone() };
        match (self, &before.contents) {
            (Edit::SetUser, Contents::Users(users)) => {
                set_user(shared, users, args[2], &args[3..], &mut list)?
            }
            (Edit::DefaultPassword(password), Contents::Users(users)) => {
                let [reset, set] = password_rules(password);
                set_user(shared, users, DEFAULT, &[&reset, &set], &mut list)?;
            }
            (Edit::DeleteUsers, _) => {
                out.int(args[2..].iter().filter_map(|name| list.texts.remove(*name)).count() as i64)
            }
            (Edit::ReplaceUsers(users), _) => list.texts = texts_of_users(&shared.engine.table, users.iter()),
            (Edit::Libraries, Contents::Libraries(set)) => {
                let (set, name) = function::changed(set, &args)?;
                list.texts = texts_of_libraries(&set);
                name.iter().for_each(|name| out.bulk(name.as_bytes()));
            }
            (Edit::LoadScript, _) => {
                engine::script::run::check_text(&shared.engine, args[2])?;
                let name = script_name(asker);
                out.bulk(&name);
                list.texts.insert(name, args[2].to_vec());
            }
            (Edit::FlushScripts, _) => {
                scripting::check_flush(&args)?;
                list.texts.clear();
                list.last_flush.clone_from(&list.salt);
            }
            _ => return Err(Error::text("ERR The cluster has decided on a list of another kind")),
        }
        if out.as_bytes().is_empty() {
            out.ok();
        }
        Ok(List { reply: out.take(), ..list })
    }
}

/// The SHA-1 of the text of SCRIPT LOAD.
pub fn script_name(asker: &Asker) -> Vec<u8> {
    hex(&sha_of(&asker.args[2])).into_bytes()
}

fn set_user<E: Env>(
    shared: &Shared<E>,
    users: &[User],
    name: &[u8],
    words: &[&[u8]],
    list: &mut List,
) -> Result<(), Error> {
    let rules = rules(shared);
    let mut user =
        users.iter().find(|user| user.name == name).cloned().unwrap_or_else(|| rules.new_user(name));
    rules.apply_all(&mut user, words).map_err(|text| Error::err(&text))?;
    list.texts.insert(name.to_vec(), user.line(rules.table));
    Ok(())
}

fn cause(salt: &[u8], asker: &Asker) -> Vec<u8> {
    digest(&[salt, &join(&asker.args)].concat()).into_bytes()
}
