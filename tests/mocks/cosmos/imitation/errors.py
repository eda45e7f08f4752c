"""An answer that is no success."""


class Refused(Exception):
    def __init__(self, status, code, message, substatus=0):
        super().__init__(message)
        self.status, self.code, self.message, self.substatus = status, code, message, substatus
