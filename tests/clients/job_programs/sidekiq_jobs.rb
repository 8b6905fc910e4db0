# Sidekiq; see ../job_libraries.py.
require "sidekiq"
require "sidekiq/api"

Redis.silence_deprecations = true # Debian's redis-rb is newer than its Sidekiq
Sidekiq.configure_client { |it| it.redis = {url: ENV.fetch("URL")} }
Sidekiq.configure_server do |it|
  it.redis = {url: ENV.fetch("URL")}
  it.options[:poll_interval_average] = 1
end

def note(job, event) = File.write("journal", "#{job} #{event}\n", mode: "a")

class Work
  include Sidekiq::Job
  sidekiq_options queue: "mail", retry: 10_000
  sidekiq_retry_in { 1 }

  def perform(job, _padding)
    note(job, "began")
    sleep if job.start_with?("hanging")
    raise "as planned" if job.start_with?("doomed") || File.exist?("failing")
    note(job, "done")
  end
end

unless Sidekiq.server?
  ARGV.each do |job|
    work = job.start_with?("doomed") ? Work.set(retry: 0) : Work
    job.start_with?("later") ? work.perform_in(3600, job, "") : work.perform_async(job, "x" * 2000)
  end
  if ARGV.empty?
    stats = Sidekiq::Stats.new
    puts JSON.dump({waiting: Sidekiq::Queue.new("mail").size, active: stats.workers_size, failed: stats.dead_size,
                    scheduled: stats.scheduled_size + stats.retry_size, workers: stats.processes_size})
  end
end
