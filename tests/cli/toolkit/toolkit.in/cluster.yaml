topics:
  Payments: {queues: 2, type: fifo}
  Audit:
groups:
  ledger: {retries: 5}
