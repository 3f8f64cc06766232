//! Connections of the load, and when something came on them.

use std::io::{self, ErrorKind, Write};
use std::net::TcpStream;
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// A connection that never waits.
pub struct Link {
    stream: TcpStream,
    /// What is to be sent.
    pub out: Vec<u8>,
}

/// Bytes that were read.
pub struct Received<'a> {
    pub bytes: &'a [u8],
    /// When the kernel had the last of them, since 1970: this program may read them later.
    pub came_at: Option<Duration>,
}

impl Link {
    pub fn connect(port: u16) -> io::Result<Link> {
        let stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        let on: libc::c_int = 1;
        // SAFETY: the option is a number that lives through the call, and its size is told.
        let result = unsafe {
            libc::setsockopt(
                stream.as_raw_fd(),
                libc::SOL_SOCKET,
                libc::SO_TIMESTAMPNS,
                (&raw const on).cast(),
                size_of_val(&on) as u32,
            )
        };
        if result != 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(Link { stream, out: Vec::new() })
    }

    pub fn write(&mut self) -> io::Result<()> {
        while !self.out.is_empty() {
            match self.stream.write(&self.out) {
                Ok(n) => drop(self.out.drain(..n)),
                Err(e) if e.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    /// Reads once; `None`: nothing there.
    pub fn read<'a>(&mut self, chunk: &'a mut [u8]) -> io::Result<Option<Received<'a>>> {
        let mut part = libc::iovec { iov_base: chunk.as_mut_ptr().cast(), iov_len: chunk.len() };
        let mut control = [0u64; 8];
        // SAFETY: zeros are valid in it; a null name is none.
        let mut message: libc::msghdr = unsafe { std::mem::zeroed() };
        (message.msg_iov, message.msg_iovlen) = (&raw mut part, 1);
        (message.msg_control, message.msg_controllen) = (control.as_mut_ptr().cast(), size_of_val(&control));
        // SAFETY: the message points to one part and to room for control messages, which live through the call.
        match unsafe { libc::recvmsg(self.stream.as_raw_fd(), &raw mut message, 0) } {
            0 => Err(ErrorKind::UnexpectedEof.into()),
            n if n > 0 => {
                let came_at = came_at(&message);
                Ok(Some(Received { bytes: &chunk[..n as usize], came_at }))
            }
            _ => match io::Error::last_os_error() {
                e if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => Ok(None),
                e => Err(e),
            },
        }
    }
}

fn came_at(message: &libc::msghdr) -> Option<Duration> {
    // SAFETY: the kernel filled the control messages of a message that was just received; a time stamp is a timespec.
    unsafe {
        let control = libc::CMSG_FIRSTHDR(message).as_ref()?;
        if (control.cmsg_level, control.cmsg_type) != (libc::SOL_SOCKET, libc::SCM_TIMESTAMPNS) {
            return None;
        }
        let time = libc::CMSG_DATA(control).cast::<libc::timespec>().read_unaligned();
        Some(Duration::new(time.tv_sec as u64, time.tv_nsec as u32))
    }
}

/// The time since 1970 beside that of the load.
#[derive(Clone, Copy)]
pub struct Clocks {
    start: Instant,
    /// Time since 1970 at the start.
    epoch: Duration,
}

impl Clocks {
    /// Looks at both clocks, several times: something may come between two looks.
    pub fn compare(start: Instant) -> Clocks {
        let look = || {
            let (before, wall) = (start.elapsed(), SystemTime::now());
            let between = start.elapsed() - before;
            let wall = wall.duration_since(UNIX_EPOCH).unwrap_or_default();
            (between, wall.saturating_sub(before + between / 2))
        };
        let (_, epoch) = (0..32).map(|_| look()).min().expect("there are some");
        Clocks { start, epoch }
    }

    /// Ns from the start.
    pub fn now(&self) -> u64 {
        self.start.elapsed().as_nanos() as u64
    }

    /// Ns from the start to a time since 1970.
    pub fn since_start(&self, time: Duration) -> u64 {
        time.saturating_sub(self.epoch).as_nanos() as u64
    }

    /// Errors: somebody has set the clock meanwhile, so that times are wrong.
    pub fn check(&self) -> io::Result<()> {
        const MAX: Duration = Duration::from_micros(20);
        let now = Clocks::compare(self.start);
        if now.epoch.abs_diff(self.epoch) > MAX {
            return Err(io::Error::other("the clock was set meanwhile"));
        }
        Ok(())
    }
}

/// Readiness of the connections, by epoll.
pub struct Poll(i32);

impl Poll {
    pub fn new<'a>(links: impl Iterator<Item = &'a Link>) -> io::Result<Poll> {
        // SAFETY: a plain system call without pointers.
        let poll = Poll(unsafe { libc::epoll_create1(libc::EPOLL_CLOEXEC) });
        if poll.0 < 0 {
            return Err(io::Error::last_os_error());
        }
        links.enumerate().try_for_each(|(id, link)| poll.add(link, id))?;
        Ok(poll)
    }

    /// It is watched until it is dropped.
    pub fn add(&self, link: &Link, id: usize) -> io::Result<()> {
        let mut event = libc::epoll_event { events: libc::EPOLLIN as u32, u64: id as u64 };
        // SAFETY: both descriptors are open and the event lives through the call.
        let result =
            unsafe { libc::epoll_ctl(self.0, libc::EPOLL_CTL_ADD, link.stream.as_raw_fd(), &mut event) };
        if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
    }

    /// Connections with something to read; does not wait.
    pub fn ready(&self) -> io::Result<Vec<usize>> {
        self.ready_within(Duration::ZERO)
    }

    /// As [`Poll::ready`], and waits so long for the first.
    pub fn ready_within(&self, time: Duration) -> io::Result<Vec<usize>> {
        let mut events = [libc::epoll_event { events: 0, u64: 0 }; 64];
        // SAFETY: the array has as many places as the call is told.
        let n = unsafe {
            libc::epoll_wait(self.0, events.as_mut_ptr(), events.len() as i32, time.as_millis() as i32)
        };
        if n < 0 {
            let error = io::Error::last_os_error();
            return if error.kind() == ErrorKind::Interrupted { Ok(Vec::new()) } else { Err(error) };
        }
        Ok(events[..n as usize].iter().map(|e| e.u64 as usize).collect())
    }
}

impl Drop for Poll {
    fn drop(&mut self) {
        // SAFETY: the descriptor is ours and is not used again.
        unsafe { libc::close(self.0) };
    }
}
