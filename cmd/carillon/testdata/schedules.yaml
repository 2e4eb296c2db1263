nightly: &report
  cron: "0 2 * * *"
  zone: Europe/Berlin
  queue: reports
  labels: {team: billing}
closing:
  <<: *report
  cron: ["0 18 LW * *", "0 12 24 12 *"]
  except: [2030-04-30]
  data: {kind: closing, zip: 01234, more: [2030-01-01, 1.10, 12345678901234567890123]}
