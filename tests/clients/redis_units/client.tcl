# Changes the runner of Redis's tests, so that it reports in lines and goes on after any failure.

proc send_data_packet {fd status data args} {
    puts $fd "$status [string map {\n " | "} $data]"
    flush $fd
}

# A failed test may leave its connection in a transaction, or with replies that nobody has read.
rename test redis_test
proc test {args} {
    set failed $::num_failed
    uplevel 1 [list redis_test {*}$args]
    if {$::num_failed > $failed} reconnect
}

# Collections are trees, whatever the settings for the encodings of Redis say.
rename assert_encoding redis_assert_encoding
proc assert_encoding {encoding key} {
    if {$encoding in {int embstr raw}} {redis_assert_encoding $encoding $key}
}

# Redis runs this unit only against its own servers, but only the test that makes a replica needs one.
rename tags_acceptable redis_tags_acceptable
proc tags_acceptable {tags why} {
    if {"pubsubshard" in $tags} {set tags [lsearch -all -inline -not $tags external:skip]}
    uplevel 1 [list redis_tags_acceptable $tags $why]
}
