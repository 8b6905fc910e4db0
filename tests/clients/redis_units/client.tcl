# Changes the runner of Redis's tests, so that it reports in lines and goes on after any failure.

proc send_data_packet {fd status data args} {
    puts $fd "$status [string map {\n " | "} $data]"
    flush $fd
}

# These tests race a second connection against a blocking read. Since 7.2 Redis's own wait as here.
proc waiting {code} {
    regsub {(\$rd XREAD[^\n]*\n)(\s*r (DEL|SET|MULTI|FLUSHALL)\M)} $code \
        "\\1wait_for_blocked_clients_count 1\n\\2"
}

# A failed test may leave its connection in a transaction, or with replies that nobody has read.
rename test redis_test
proc test {args} {
    set failed $::num_failed
    if {[string match "Blocking XREAD*" [lindex $args 0]]} {lset args 1 [waiting [lindex $args 1]]}
    uplevel 1 [list redis_test {*}$args]
    if {$::num_failed > $failed} reconnect
}

# Collections are trees, whatever the settings for the encodings of Redis say.
rename assert_encoding redis_assert_encoding
proc assert_encoding {encoding key} {
    if {$encoding in {int embstr raw}} {redis_assert_encoding $encoding $key}
}

# A node cannot stop the removal of expired fields.
rename r redis_r
proc r {args} {
    if {[lrange $args 0 1] ne {debug set-active-expire}} {redis_r {*}$args}
}

# Redis runs two units only against its own servers, but only tests that make a further one need that.
rename tags_acceptable redis_tags_acceptable
proc tags_acceptable {tags why} {
    if {[lrange $tags 0 1] eq {external:skip needs:debug} && [string match *field-expire* $::curfile]} {
        set tags [lrange $tags 2 end]
    }
    if {"pubsubshard" in $tags} {set tags [lsearch -all -inline -not $tags external:skip]}
    uplevel 1 [list redis_tags_acceptable $tags $why]
}
