# Gives each server a cold tier, and sends DEBUG COLD * before each command of the suite. That goes over a connection of its own,
# since the suite's may be in a transaction, subscribed or without rights.

proc suite_cold_servers {} {
    rename ::spawn_server ::suite_spawn_server
    proc ::spawn_server {config_file args} {
        set folder [file normalize $config_file.flash]
        file mkdir $folder
        set file [open $config_file r+]
        set own [read $file]
        seek $file 0
        puts -nonewline $file "maxmemory 100gb\ncold-dir $folder\n$own"
        close $file
        suite_spawn_server $config_file {*}$args
    }
}

proc suite_cold_clients {} {
    rename ::redis::__dispatch__ ::redis::suite_dispatch
    proc ::redis::__dispatch__ {id method args} {
        set name [string tolower $method]
        if {$name in {client info}} {
            # Tests count the connections.
            suite_hang_up $::redis::addr($id)
        } elseif {[info commands ::redis::__method__$method] eq {} && $name ni $::suite_without_values && [suite_is_due]} {
            # The server may have ended, or closed the connection.
            if {[catch {suite_ask $::redis::addr($id) "DEBUG COLD *"}]} {suite_hang_up $::redis::addr($id)}
        }
        tailcall suite_dispatch $id $method {*}$args
    }
}

# Commands that meet no value, and with which tests look at what the server has just done.
set suite_without_values {acl auth cluster command config hello latency monitor ping script shutdown slowlog}

# Each time costs as much as there are keys and elements, and some tests add 100,000 of them one by one. So after a test's first
# thousand commands it is done for one in 101, which is in step with no loop.
proc suite_is_due {} {
    set count [incr ::suite_commands($::num_tests)]
    expr {$count <= 1000 || $count % 101 == 0}
}

# A server that is paused, stopped or busy with a script does not answer. It is asked again when it has.
proc suite_ask {address command} {
    upvar #0 suite_link($address) link suite_is_asked($address) is_asked
    if {![info exists link]} {
        set link [socket {*}$address]
        fconfigure $link -blocking 0 -buffering line -translation crlf
        set is_asked 0
    }
    if {$is_asked && [gets $link line] < 0} {
        if {[eof $link]} {error closed}
        return
    }
    puts $link $command
    set is_asked 1
    set timer [after 200 {set ::suite_has_waited 1}]
    fileevent $link readable {set ::suite_has_waited 1}
    vwait ::suite_has_waited
    fileevent $link readable {}
    after cancel $timer
}

proc suite_hang_up {address} {
    if {[info exists ::suite_link($address)]} {
        catch {suite_ask $address QUIT}
        catch {close $::suite_link($address)}
        unset ::suite_link($address)
    }
}
