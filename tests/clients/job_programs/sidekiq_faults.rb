# A worker with the fetch class, whose jobs and commands fail on request; see ../test_sidekiq_fetch.py.
load "./before.rb" if File.exist?("before.rb")
require_relative "sidekiq_fetch"

Eraft.send(:remove_const, :CHECK_S)
Eraft::CHECK_S = 0.5

def note(job, event) = File.write("journal", "#{job} #{event}\n", mode: "a")

# Return whether the test has created this file, and delete it.
def once?(fault) = File.exist?(fault) && File.delete(fault)

module Replies
  def call(command, _config)
    if command.first(2) == %w[ZADD eraft:working] && Thread.current.name.end_with?("recovery")
      note(Process.pid, "checks")
      checks = Thread.current[:checks] = Thread.current[:checks].to_i + 1
      raise "as planned" if checks % 3 == 0 && File.exist?("fail-each-third-check")
    end
    if command.first == "BLMOVE" && once?("lose-request")
      note(Process.pid, "waits")
      sleep 0.05 while File.exist?("stall")
      raise RedisClient::ConnectionError
    end
    super.tap { |reply| raise RedisClient::ConnectionError if reply.to_s.include?("jid") && once?("lose-reply") }
  end
end
RedisClient.register(Replies)

class Pushes
  def call(_class, job, *)
    Process.kill(:KILL, Process.pid) if once?("crash-at-push")
    raise "as planned" if job["args"] == ["unpushable"]
    Sidekiq.redis { |redis| redis.zadd("schedule", 1, redis.zrange("schedule", 0, 0).first) } if once?("schedule-again")
    yield
  end
end

Sidekiq::Scheduled::Poller.define_method(:initial_wait) {}
Sidekiq.configure_server do |config|
  config.redis = {url: ENV.fetch("URL"), timeout: 30}
  config.merge!(fetch_class: Eraft::Fetch, scheduled_enq: Eraft::Scheduler) unless ENV["STOCK"]
  config[:poll_interval_average] = 0.5
  config.client_middleware { |chain| chain.add(Pushes) }
  config.death_handlers << ->(job, _error) { note(job["jid"], "died") }
  config.capsule("second") { |capsule| capsule.queues = ENV["CAPSULE"].split } if ENV["CAPSULE"]
end

class Work
  include Sidekiq::Job

  def perform(job)
    note(job, "began")
    sleep 0.05 while File.exist?("stall")
    Process.kill(:KILL, Process.pid) if job == "poison"
    raise "as planned" if once?("fail")
    note(job, "done")
  end
end

load "./after.rb" if File.exist?("after.rb")
