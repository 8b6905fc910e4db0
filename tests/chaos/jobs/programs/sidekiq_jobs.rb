# Plain, scheduled and retried jobs beside the guide's, and their producer; see ../application.py.
require_relative "jobs"

KINDS = ENV.fetch("KINDS").split(",")

def note(job, event) = File.write("journal", format("%.3f %s %s\n", Time.now, job, event), mode: "a")

def kind_of(job) = KINDS[job.delete_prefix("job-").to_i % KINDS.size]

module Receipts
  def call(command, _config)
    event = command.include?(Eraft::Scheduler::CLAIM) ? "taken by the scheduler" : ("popped" if command.first == "BLMOVE")
    super.tap { |reply| reply.to_s.match(/job-\d+/) { |job| note(job, event) } if event }
  end
end
RedisClient.register(Receipts)

class Work
  include Sidekiq::Job
  sidekiq_retry_in { 1 }

  def perform(job)
    sleep 0.02
    if File.exist?("stall")
      note(job, "stalled")
      sleep
    end
    if kind_of(job) == "retried" && !File.exist?("failed/#{job}")
      File.write("failed/#{job}", "")
      note(job, "failed as planned")
      raise "as planned"
    end
    note(job, "done")
  end
end

unless Sidekiq.server?
  $stdout.sync = true
  number = -1
  $stdin.each_line do |line|
    Integer(line).times do
      job = "job-#{number += 1}"
      kind_of(job) == "scheduled" ? Work.perform_in(1, job) : Work.perform_async(job)
      note(job, "acknowledged")
    rescue => error
      puts format("%.3f %s was not acknowledged: %p", Time.now, job, error)
      sleep 0.2
      redo
    end
  end
end
