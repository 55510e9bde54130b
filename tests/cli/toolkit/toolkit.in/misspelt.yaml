topics:
  Payments:
    quees: 2
