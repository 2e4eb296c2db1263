from carillon import Client

c = Client()
c.schedule("order-42/expire", after="2s", queue="orders", payload="42")
c.work("orders", lambda d: print(d.id, "is due:", d.text))  # a return acks
