# frozen_string_literal: true

# A fetch and a scheduler for Sidekiq 7 and 8, with which a process that crashes loses no job.
# This file is part of eraft (MIT license), and `eraft sidekiq-fetch` prints it.
#
#   Sidekiq.configure_server do |config|
#     config[:fetch_class] = Eraft::Fetch
#     config[:scheduled_enq] = Eraft::Scheduler
#   end

# Rails loads each initializer, even one that another has already required.
return if defined?(Eraft::Fetch)

require "set"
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

  # The error that keeps a worker from starting, because it cannot have both this fetch and another gem.
  class Conflict < StandardError; end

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
      @waits = 0
      Throttling.apply_to(self)
    end

    def retrieve_work
      @lists.release # before any step can fail, or Throttling would take the last job for a throttled one
      queues = queues_cmd # Gems patch this method to pause or add queues.
      without_repeats do |conn|
        @lists.hold(queues) { (take(conn, queues) if queues.size > 1) || wait(conn, queues) }
      end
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

    def take(conn, queues)
      keys = queues.flat_map { |queue| [queue, @lists.key(queue)] }
      list, job = conn.call("EVAL", TAKE, keys.size, *keys)
      Work.new(list, job) if job
    end

    def wait(conn, queues)
      @waits += 1
      queue = queues.sort.rotate(@waits).first
      return sleep(WAIT_S) && nil unless queue

      list = @lists.key(queue)
      job = conn.blocking_call(WAIT_S + 1, "BLMOVE", queue, list, "RIGHT", "LEFT", WAIT_S)
      Work.new(list, job) if job
    end
  end

  # The limits of sidekiq-throttled. That gem wraps BasicFetch#retrieve_work, which Fetch never calls.
  module Throttling
    def self.patch?(method)
      method.name == :retrieve_work && method.owner.name.to_s.start_with?("Sidekiq::Throttled::")
    end

    # Wrap the gem's method around that of `fetch`, and this module's method around both.
    def self.apply_to(fetch)
      patch = Sidekiq::BasicFetch.instance_method(:retrieve_work)
      return unless patch?(patch)

      fetch.define_singleton_method(:retrieve_work, patch)
      fetch.singleton_class.prepend(self)
    end

    # The gem returns nil once it has pushed or scheduled a copy of a throttled job. If that push
    # raises, the job stays in the working list, from where a check requeues it.
    def retrieve_work
      work = super
      @lists.held&.acknowledge unless work
      work
    end
  end

  # Refuses to start a worker in which Fetch and another gem would silently turn each other off.
  module Conflicts
    # Every value that the setting :fetch_class has had, because a gem may set it before or after the application.
    CHOSEN = [Sidekiq.default_configuration[:fetch_class]]

    # The methods of Sidekiq that do not run under Fetch.
    REPLACED = {
      Sidekiq::BasicFetch => %i[retrieve_work bulk_requeue],
      Sidekiq::BasicFetch::UnitOfWork => %i[acknowledge requeue]
    }

    module Config
      def []=(key, value)
        CHOSEN << value if key == :fetch_class
        super
      end

      def merge!(*)
        super.tap { CHOSEN << self[:fetch_class] }
      end
    end

    # This is later than Sidekiq's startup event, after which sidekiq-limit_fetch sets its class.
    module Launcher
      def run(...)
        Conflicts.check(@config)
        super
      end
    end

    Sidekiq::Config.prepend(Config)
    Sidekiq.configure_server do
      require "sidekiq/launcher"
      Sidekiq::Launcher.prepend(Launcher)
    end

    class << self
      def check(config)
        own, others = (CHOSEN - [nil, Sidekiq::BasicFetch]).partition { |chosen| chosen.is_a?(Class) && chosen <= Fetch }
        return if own.empty? || [nil, Sidekiq::BasicFetch].include?(config[:fetch_class])

        refuse("#{others.last} is a fetch class too, and Sidekiq uses only one") if others.any?
        config.capsules.each_value do |capsule|
          refuse("the capsule #{capsule.name} fetches with #{capsule.fetcher.class}") unless capsule.fetcher.is_a?(Fetch)
        end
        REPLACED.each { |owner, names| names.each { |name| check_method(owner, name) } }
      end

      private

      def check_method(owner, name)
        method = owner.instance_method(name)
        method = method.super_method if Throttling.patch?(method)
        file, = method.source_location
        return if method.owner == owner && file.to_s.end_with?("/sidekiq/fetch.rb")

        refuse("#{file} patches #{owner}##{name}, which would never run")
      end

      def refuse(reason)
        raise Conflict, "Eraft::Fetch cannot start: #{reason}. Remove that gem or patch. " \
          "Or stop setting config[:fetch_class] to Eraft::Fetch, but then a worker that crashes can lose its jobs."
      end
    end
  end

  # A job in a working list. It moves on only if it is still there, so each step may be repeated.
  class Work
    # The removal comes last, because a script that fails keeps its earlier writes. Without a command,
    # the script only removes the job.
    MOVE = <<~LUA
      if not redis.call("LPOS", KEYS[1], ARGV[1]) then return 0 end
      if KEYS[3] and redis.call("EXISTS", KEYS[3]) == 1 then return 0 end
      if ARGV[2] then redis.call(ARGV[2], KEYS[2], unpack(ARGV, 3)) end
      return redis.call("LREM", KEYS[1], 1, ARGV[1])
    LUA

    attr_reader :job, :queue_name

    # With `heartbeat`, the job stays in its list if that key exists.
    def initialize(list, job, heartbeat = nil)
      @list, @job, @heartbeat = list, job, heartbeat
      @queue_name = list.split("|", 3).last
      @state = :running
    end

    def queue
      "queue:#{queue_name}"
    end

    def acknowledge
      return if @state == :removed

      @state = :finished
      Sidekiq.redis { |conn| conn.call("LREM", @list, 1, job) }
      @state = :removed
    end

    def requeue(payload = job)
      move(queue, "RPUSH", payload)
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
      move("dead", "ZADD", Time.now.to_f, job) # Sidekiq treats malformed JSON likewise.
    else
      return kill(fields) if crashes >= MAX_CRASHES

      Sidekiq.logger.warn("Recovered job #{fields["jid"].inspect} from #{@list}") if requeue(payload)
    end

    def kill(fields)
      error = PoisonJob.new("The job's process or thread has crashed #{MAX_CRASHES} times")
      error.set_backtrace(caller)
      fields.merge!("error_class" => error.class.name, "error_message" => error.message)
      if fields["dead"] == false
        fields["discarded_at"] = (Time.now.to_f * 1000).to_i # as in Sidekiq 8
        report_death(fields, error, "Discarded, because the job has `dead: false`") if move("dead")
      elsif move("dead", "ZADD", Time.now.to_f, Sidekiq.dump_json(fields))
        report_death(fields, error, "Moved to the dead set")
      end
    end

    def report_death(fields, error, context)
      config = Sidekiq.default_configuration
      config.handle_exception(error, {context: context, job: fields})
      config.death_handlers.each do |handler|
        handler.call(fields, error)
      rescue => failure
        config.handle_exception(failure, {context: "A death handler has failed", job: fields})
      end
    end

    def move(target, *command)
      keys = [@list, target, *@heartbeat]
      moved = Sidekiq.redis { |conn| conn.call("EVAL", MOVE, keys.size, *keys, job, *command) }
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
      @keys = lists_of(config.capsules.values.flat_map(&:queues).map { |name| "queue:#{name}" })
      @registered_s = 0
      @held = {} # the last work of each thread
      @unheld = Set.new # the jobs that the last check found in the lists, and that no thread has held since
      @stranded = [] # the lists and jobs that the last check found after it had filled @unheld
      @misses = {} # by list and score, how many checks in a row have found no heartbeat
      safe_thread("recovery") { loop { check } }
    end

    def key(queue)
      @keys.fetch(queue)
    end

    # Return the work that the block fetches from `queues`. The thread holds it until it fetches again, or ends.
    def hold(queues)
      # A registration lasts for GRACE_CHECKS at least, so no job enters a list that others have forgotten.
      register if (Time.now.to_f - @registered_s).abs > (GRACE_CHECKS - 1) * CHECK_S
      add(queues.reject { |queue| @keys.key?(queue) })
      work = yield or return
      LOCK.synchronize do
        @unheld.delete(work.job)
        @held[Thread.current] = work
      end
    end

    def release
      LOCK.synchronize { @held.delete(Thread.current) }
    end

    # Return the work that this thread holds, if any.
    def held
      LOCK.synchronize { @held[Thread.current] }
    end

    private

    def lists_of(queues)
      queues.to_h { |queue| [queue, "#{REGISTRY}|#{identity}|#{queue.delete_prefix("queue:")}"] }
    end

    # Other threads may use the new lists only after their registration.
    def add(queues)
      return if queues.empty?

      added = lists_of(queues)
      register_lists(added.values, Time.now.to_f)
      LOCK.synchronize { @keys = @keys.merge(added) }
    end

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
      register_lists(@keys.values, now_s)
      @registered_s = now_s
    end

    def register_lists(lists, now_s)
      redis { |conn| conn.call("ZADD", REGISTRY, *lists.flat_map { |list| [now_s, list] }) }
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
      lost = LOCK.synchronize { @stranded.select { |_, job| @unheld.include?(job) } }
      @stranded = []
      try_each(lost) { |list, job| Work.new(list, job).requeue }
      find_stranded
    end

    # A throttled job passes through the lists again and again. The second look leaves out such a job
    # if a thread has held and returned it since the first one.
    def find_stranded
      listed = own_jobs.to_set(&:last)
      LOCK.synchronize { @unheld = listed - @held.values.map(&:job) }
      @stranded = own_jobs unless @unheld.empty?
    end

    # Return the jobs in the lists of this process, each with its list.
    def own_jobs
      @keys.values.flat_map { |list| [list].product(jobs_in(list)) }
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
