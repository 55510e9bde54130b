# Two pairs, with the name servers as their witnesses
brokers:
  mode: pairs
