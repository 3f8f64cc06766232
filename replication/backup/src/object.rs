//! The bytes of an object: a head and a zstd frame. Without a key SHA-256 follows. With one the frame is sealed by AES-256-GCM, under
//! a key that HKDF derives from the file's key, the salt and the name. Both cover the head and the name, so no object can stand for another.
//!
//! ```text
//! "SHBK"   version   1 if it is sealed   id of the key, 8 bytes   salt, 16 bytes
//! ```

use crate::{Error, Result, Stamp};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::digest::{self, SHA256, SHA256_OUTPUT_LEN};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};

/// Of a piece of a base, and of the stream in a log object. Choice: a fraction of a second for one request.
pub const PIECE_BYTES_MAX: usize = 16 << 20;
/// Flushes that a log object lists. Further ones are in its stream all the same.
pub const FLUSHES_MAX: usize = 1000;
const CONTENT_BYTES_MAX: usize = PIECE_BYTES_MAX + (1 << 20);
const MAGIC: &[u8] = b"SHBK";
const VERSION: u8 = 1;
const HEAD_BYTES: usize = 30;
/// Measured: it takes 0.5 microseconds for a SET, and leaves a sixth.
const LEVEL: i32 = 1;

/// The first one seals, and all open. Objects that are not sealed are read too, so encryption can begin at any time.
#[derive(Clone, Default)]
pub struct Keys(Vec<[u8; 32]>);

impl Keys {
    /// Reads lines of 64 hex digits. `Err`: what is wrong, without the file's text.
    pub fn parse(file: &[u8]) -> std::result::Result<Keys, String> {
        let text = String::from_utf8_lossy(&proto::file_text::plain(file)).into_owned();
        let mut keys = Vec::new();
        for (at, line) in text.lines().map(str::trim).enumerate() {
            if !line.is_empty() && !line.starts_with('#') {
                let wrong =
                    || format!("line {} is no key of 64 hex digits. openssl rand -hex 32 makes one", at + 1);
                keys.push(key_of(line).ok_or_else(wrong)?);
            }
        }
        if keys.is_empty() {
            Err("it has no key. openssl rand -hex 32 makes one".into())
        } else {
            Ok(Keys(keys))
        }
    }

    /// Whether objects are written without encryption.
    #[doc(hidden)]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// False if the head of an object says that it is sealed with another key.
    pub fn has_key_of(&self, object: &[u8]) -> bool {
        match object.strip_prefix(MAGIC) {
            Some([_version, 1, rest @ ..]) => self.0.iter().any(|key| rest.starts_with(&id_of(key))),
            _ => true,
        }
    }

    /// `salt` is random.
    pub fn seal(&self, name: &str, content: &[u8], salt: [u8; 16]) -> Vec<u8> {
        assert!(content.len() <= CONTENT_BYTES_MAX, "a reader would refuse it");
        let key = self.0.first();
        let head = [MAGIC, &[VERSION, key.is_some().into()], &key.map_or([0; 8], id_of), &salt].concat();
        let mut frame = zstd::bulk::compress(content, LEVEL).expect("there is room for the worst case");
        match key {
            None => frame.extend_from_slice(checksum(name, &head, &frame).as_ref()),
            Some(key) => {
                let sealed = cipher(key, name, &head).seal_in_place_append_tag(
                    only_nonce(),
                    Aad::from(&head),
                    &mut frame,
                );
                sealed.expect("it is far below the limit of GCM");
            }
        }
        [head, frame].concat()
    }

    pub fn open(&self, name: &str, mut bytes: Vec<u8>) -> Result<Vec<u8>> {
        let damaged = || damaged(name);
        let (head, body) = bytes
            .split_at_mut_checked(HEAD_BYTES)
            .filter(|(head, _)| head.starts_with(MAGIC))
            .ok_or_else(damaged)?;
        let frame = match (head[4], head[5]) {
            (VERSION, 0) => {
                let (frame, sum) = body.split_last_chunk::<SHA256_OUTPUT_LEN>().ok_or_else(damaged)?;
                Some(frame).filter(|frame| checksum(name, head, frame).as_ref() == sum).ok_or_else(damaged)?
            }
            (VERSION, 1) => {
                let cipher = cipher(self.find(name, &head[6..14])?, name, head);
                cipher.open_in_place(only_nonce(), Aad::from(&*head), body).map_err(|_| damaged())?
            }
            (version, _) if version > VERSION => {
                return Err(Error::Damaged(format!(
                    "{name} has version {version} of the format: it needs a later release, or is damaged"
                )));
            }
            _ => return Err(damaged()),
        };
        let len = zstd::zstd_safe::get_frame_content_size(frame).ok().flatten();
        let len = len.filter(|len| *len <= CONTENT_BYTES_MAX as u64).ok_or_else(damaged)?;
        zstd::bulk::decompress(frame, len as usize).map_err(|_| damaged())
    }

    fn find(&self, name: &str, id: &[u8]) -> Result<&[u8; 32]> {
        let why = if self.0.is_empty() {
            ", and no key file is given"
        } else {
            " with a key that the key file does not have"
        };
        let key = self.0.iter().find(|key| id_of(key) == id);
        key.ok_or_else(|| Error::Damaged(format!("{name} is encrypted{why}")))
    }
}

pub(crate) fn damaged(name: impl std::fmt::Display) -> Error {
    Error::Damaged(format!("{name} is damaged, or belongs to another backup"))
}

fn key_of(line: &str) -> Option<[u8; 32]> {
    let digits: Vec<u32> = line.chars().map(|c| c.to_digit(16)).collect::<Option<_>>()?;
    (digits.len() == 64).then(|| std::array::from_fn(|at| (digits[2 * at] << 4 | digits[2 * at + 1]) as u8))
}

fn id_of(key: &[u8; 32]) -> [u8; 8] {
    let hash = digest::digest(&SHA256, &[b"shoal backup key id", &key[..]].concat());
    *hash.as_ref().first_chunk().expect("it has 32 bytes")
}

fn checksum(name: &str, head: &[u8], frame: &[u8]) -> digest::Digest {
    let mut hash = digest::Context::new(&SHA256);
    [name.as_bytes(), head, frame].iter().for_each(|part| hash.update(part));
    hash.finish()
}

fn cipher(key: &[u8; 32], name: &str, head: &[u8]) -> LessSafeKey {
    let (secret, info) = (Salt::new(HKDF_SHA256, head).extract(key), [name.as_bytes()]);
    LessSafeKey::new(UnboundKey::from(secret.expand(&info, &AES_256_GCM).expect("32 bytes can be derived")))
}

/// Each derived key seals one object.
fn only_nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

/// The beginning of a log object's content: the number of its flushes and their stamps. The bytes of the stream follow.
pub fn log_head(flushes: &[Stamp]) -> Vec<u8> {
    let flushes = &flushes[..flushes.len().min(FLUSHES_MAX)];
    [flushes.len() as u64].iter().chain(flushes).flat_map(|number| number.to_le_bytes()).collect()
}

/// The flushes and the stream in the content of a log object.
pub fn read_log<'a>(name: &crate::name::Name, content: &'a [u8]) -> Result<(Vec<Stamp>, &'a [u8])> {
    let read = || {
        let (count, rest) = content.split_first_chunk()?;
        let (stamps, stream) =
            rest.split_at_checked(usize::try_from(u64::from_le_bytes(*count)).ok()?.checked_mul(8)?)?;
        let (from, to) = name.offsets();
        (stream.len() as u64 == to - from)
            .then(|| (stamps.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect(), stream))
    };
    read().ok_or_else(|| damaged(name))
}

/// The content of the object that ends a base.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BaseEnd {
    pub pieces: u32,
    /// Of the RDB file.
    pub bytes: u64,
    /// The value of the directive.
    pub databases: u16,
}

impl BaseEnd {
    pub fn encode(self) -> Vec<u8> {
        format!("{} {} {}", self.pieces, self.bytes, self.databases).into_bytes()
    }

    /// Later releases may add words.
    pub fn parse(name: &crate::name::Name, content: &[u8]) -> Result<BaseEnd> {
        let read = || {
            let mut words = str::from_utf8(content).ok()?.split(' ');
            let (pieces, bytes) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
            Some(BaseEnd { pieces, bytes, databases: words.next()?.parse().ok().filter(|count| *count > 0)? })
        };
        read().ok_or_else(|| damaged(name))
    }
}
