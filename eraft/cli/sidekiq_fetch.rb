# frozen_string_literal: true

# A fetch and a scheduler for Sidekiq 7 and 8, with which a process that crashes loses no job.
# This file is part of eraft (MIT license), and `eraft sidekiq-fetch` prints it.
#
#   Sidekiq.configure_server do |config|
#     config[:fetch_class] = Eraft::Fetch
#     config[:scheduled_enq] = Eraft::Scheduler
#   end

require "sidekiq"
require "sidekiq/fetch"
require "sidekiq/scheduled"

module Eraft
  CHECK_S = 10 # between two checks for abandoned jobs
  GRACE_CHECKS = 3 # how many further checks a process without a heartbeat gets
  MAX_CHECKED = 1000 # lists that a check reads, and jobs of each
  MAX_CRASHES = 3 # until a job goes to the dead set
  WAIT_S = 1 # on one empty queue

  # Removes a member of a sorted set, unless its score has changed or the optional second key exists.
  REMOVE = <<~LUA
    if tonumber(redis.call("ZSCORE", KEYS[1], ARGV[1])) ~= tonumber(ARGV[2]) then return end
    if not KEYS[2] or redis.call("EXISTS", KEYS[2]) == 0 then redis.call("ZREM", KEYS[1], ARGV[1]) end
  LUA

  # The error of a job that has reached MAX_CRASHES.
  class PoisonJob < StandardError; end

  # Moves each job to a working list of its process and queue, where it stays until it has ended.
  class Fetch < Sidekiq::BasicFetch
    TAKE = <<~LUA
      for i = 1, #KEYS, 2 do
        local job = redis.call("LMOVE", KEYS[i], KEYS[i + 1], "RIGHT", "LEFT")
        if job then return {KEYS[i + 1], job} end
      end
    LUA

    def initialize(capsule)
      super
      @lists = WorkingLists.instance(capsule.config)
      @rotation = queues_cmd
    end

    def retrieve_work
      without_repeats { |conn| @lists.hold { (take(conn) if @rotation.size > 1) || wait(conn) } }
    end

    def bulk_requeue(units)
      units.each(&:requeue)
    rescue => error
      logger.warn("Another process will recover the unfinished jobs: #{error.message}")
    end

    private

    # The client would repeat a fetch once it has reconnected, when the registration may have lapsed.
    def without_repeats
      redis { |conn| conn.instance_variable_get(:@client).disable_reconnection { yield conn } }
    rescue RedisClient::ConnectionError
      redis(&:ping) && nil # Only a failure to reconnect is worth an error.
    end

    def take(conn)
      keys = queues_cmd.flat_map { |queue| [queue, @lists.key(queue)] }
      list, job = conn.call("EVAL", TAKE, keys.size, *keys)
      Work.new(list, job) if job
    end

    def wait(conn)
      queue = (@rotation = @rotation.rotate).first
      return sleep(WAIT_S) && nil unless queue

      list = @lists.key(queue)
      job = conn.blocking_call(WAIT_S + 1, "BLMOVE", queue, list, "RIGHT", "LEFT", WAIT_S)
      Work.new(list, job) if job
    end
  end

  # A job in a working list. It moves on only if it is still there, so each step may be repeated.
  class Work
    # The removal comes last, because a script that fails keeps its earlier writes.
    MOVE = <<~LUA
      if not redis.call("LPOS", KEYS[1], ARGV[1]) then return 0 end
      if KEYS[3] and redis.call("EXISTS", KEYS[3]) == 1 then return 0 end
      redis.call(ARGV[2], KEYS[2], unpack(ARGV, 3))
      return redis.call("LREM", KEYS[1], 1, ARGV[1])
    LUA

    attr_reader :job, :queue_name

    # With `heartbeat`, the job stays in its list if that key exists.
    def initialize(list, job, heartbeat = nil)
      @list, @job, @heartbeat = list, job, heartbeat
      @queue_name = list.split("|", 3).last
      @state = :running
    end

    def acknowledge
      @state = :finished
      Sidekiq.redis { |conn| conn.call("LREM", @list, 1, job) }
      @state = :removed
    end

    def requeue(payload = job)
      move("RPUSH", "queue:#{queue_name}", payload)
    end

    # Called when the job's thread or process has ended.
    def recover
      case @state
      when :finished then acknowledge
      when :running then count_crash
      end
    end

    private

    def count_crash
      fields = Sidekiq.load_json(job).to_hash
      crashes = fields.delete("crashes").to_i + 1
      payload = Sidekiq.dump_json(fields.merge("crashes" => crashes))
    rescue
      move("ZADD", "dead", Time.now.to_f, job) # Sidekiq treats malformed JSON likewise.
    else
      return kill(fields) if crashes >= MAX_CRASHES

      Sidekiq.logger.warn("Recovered job #{fields["jid"].inspect} from #{@list}") if requeue(payload)
    end

    def kill(fields)
      error = PoisonJob.new("The job's process or thread has crashed #{MAX_CRASHES} times")
      error.set_backtrace(caller)
      fields.merge!("error_class" => error.class.name, "error_message" => error.message)
      return unless move("ZADD", "dead", Time.now.to_f, Sidekiq.dump_json(fields))

      config = Sidekiq.default_configuration
      config.handle_exception(error, {context: "Moved to the dead set", job: fields})
      config.death_handlers.each do |handler|
        handler.call(fields, error)
      rescue => failure
        config.handle_exception(failure, {context: "A death handler has failed", job: fields})
      end
    end

    def move(command, target, *args)
      keys = [@list, target, *@heartbeat]
      moved = Sidekiq.redis { |conn| conn.call("EVAL", MOVE, keys.size, *keys, job, command, *args) }
      @state = :removed
      moved == 1
    end
  end

  # The working lists of this process, and a thread that recovers the abandoned jobs of any process.
  class WorkingLists
    include Sidekiq::Component

    REGISTRY = "eraft:working" # all working lists, scored by the time of their last registration
    LOCK = Mutex.new

    # Capsules may have a queue in common, so they share one instance.
    def self.instance(config)
      LOCK.synchronize { @instance ||= new(config) }
    end

    def initialize(config)
      @config = config
      @keys = config.capsules.values.flat_map(&:queues).to_h { |name| ["queue:#{name}", "#{REGISTRY}|#{identity}|#{name}"] }
      @registered_s = 0
      @held = {} # the last work of each thread
      @stranded = [] # the lists and jobs that no thread held at the last check
      @misses = {} # by list and score, how many checks in a row have found no heartbeat
      safe_thread("recovery") { loop { check } }
    end

    def key(queue)
      @keys.fetch(queue)
    end

    # Return the work that the block fetches. The thread holds it until it fetches again, or ends.
    def hold
      LOCK.synchronize { @held.delete(Thread.current) }
      # A registration lasts for GRACE_CHECKS at least, so no job enters a list that others have forgotten.
      register if (Time.now.to_f - @registered_s).abs > (GRACE_CHECKS - 1) * CHECK_S
      work = yield
      LOCK.synchronize { @held[Thread.current] = work } if work
    end

    private

    def check
      sleep CHECK_S
      register
      recover_processes
      recover_threads
      requeue_stranded
    rescue => error
      @misses = {} # The outage may have stopped the heartbeats of live processes too.
      handle_exception(error, {context: "Checking for abandoned jobs"})
    end

    def register
      now_s = Time.now.to_f
      redis { |conn| conn.call("ZADD", REGISTRY, *@keys.values.flat_map { |list| [now_s, list] }) }
      @registered_s = now_s
    end

    def recover_processes
      silent = redis do |conn|
        late = conn.call("ZRANGE", REGISTRY, "-inf", @registered_s - 2 * CHECK_S, "BYSCORE", "LIMIT", 0, MAX_CHECKED, "WITHSCORES")
        late.select { |list, _| list.split("|", 3).size == 3 && conn.call("EXISTS", heartbeat_of(list)) == 0 }
      end
      @misses = silent.to_h { |entry| [entry, @misses.fetch(entry, 0) + 1] }
      try_each(@misses.select { |_, misses| misses > GRACE_CHECKS }.keys) do |list, score|
        jobs_in(list).each { |job| Work.new(list, job, heartbeat_of(list)).recover }
        redis { |conn| conn.call("EVAL", REMOVE, 2, REGISTRY, list, list, score) }
      end
    end

    # Sidekiq ends a thread that cannot store a retry, or cannot acknowledge.
    def recover_threads
      try_each(LOCK.synchronize { @held.reject { |thread, _| thread.alive? } }) do |thread, work|
        work.recover
        LOCK.synchronize { @held.delete(thread) }
      end
    end

    # A job is stranded if the reply to its fetch was lost. At one check, that may still be on its way.
    def requeue_stranded
      held = LOCK.synchronize { @held.values.map(&:job) }
      unheld = @keys.values.flat_map { |list| [list].product(jobs_in(list) - held) }
      lost, @stranded = unheld & @stranded, unheld - @stranded
      try_each(lost) { |list, job| Work.new(list, job).requeue }
    end

    def try_each(items)
      items.each do |item|
        yield item
      rescue RedisClient::CommandError => error
        handle_exception(error, {context: "A later check will recover these jobs"})
      end
    end

    def heartbeat_of(list)
      list.split("|")[1]
    end

    def jobs_in(list)
      redis { |conn| conn.call("LRANGE", list, -MAX_CHECKED, -1) }
    end
  end

  # Postpones a due job, pushes it, and only then removes it. Sidekiq's scheduler removes it first.
  class Scheduler < Sidekiq::Scheduled::Enq
    # On a nearly full disk, eraft would take a ZADD without the ZREM for a new job.
    CLAIM = <<~LUA
      local job = redis.call("ZRANGE", KEYS[1], "-inf", ARGV[1], "BYSCORE", "LIMIT", 0, 1)[1]
      if not job then return end
      redis.call("ZREM", KEYS[1], job)
      redis.call("ZADD", KEYS[1], ARGV[2], job)
      return job
    LUA

    def enqueue_jobs(sets = Sidekiq::Scheduled::SETS)
      sets.each { |set| loop { break if @done || !enqueue_next(set) } }
    end

    private

    # Return the job that was due, if any.
    def enqueue_next(set)
      until_s = Time.now.to_f + GRACE_CHECKS * CHECK_S
      job = redis { |conn| conn.call("EVAL", CLAIM, 1, set, Time.now.to_f, until_s) } or return
      push(job)
      redis { |conn| conn.call("EVAL", REMOVE, 1, set, job, until_s) } # It may have scheduled itself again.
      job
    rescue => error
      handle_exception(error, {context: "Due jobs stay in #{set}"})
      job unless error.is_a?(RedisClient::Error)
    end

    def push(job)
      @client.push(Sidekiq.load_json(job))
    rescue JSON::JSONError, ArgumentError => error
      redis { |conn| conn.call("ZADD", "dead", Time.now.to_f, job) }
      handle_exception(error, {context: "Moved a malformed job to the dead set"})
    end
  end
end
